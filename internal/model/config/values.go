package config

import (
	"fmt"
	"maps"
	"slices"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// ClusterValues returns the cluster-wide settings other than PostgreSQL parameters.
func ClusterValues(s cluster.Settings) []Value {
	var out []Value
	defaults := cluster.Settings{Profile: cluster.Profiles[0]}
	for _, x := range settings {
		c := Value{Key: x.key, Value: joinValues(x, x.get(s)), Where: string(patroni.OriginCluster), Help: x.help}
		if c.Value == joinValues(x, x.get(defaults)) {
			c.Where = string(patroni.OriginDefault)
		}
		out = append(out, c)
	}
	return out
}

// FirewallValues returns the per-node firewall overrides.
func FirewallValues(s cluster.Settings) []Value {
	var out []Value
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		for _, x := range firewallSettings {
			if text := x.format(s.Nodes[name].Firewall); text != "" {
				out = append(out, Value{Key: x.key, Node: name, Value: text, Where: "node " + name})
			}
		}
	}
	return out
}

// StoredValues returns the parameters that the operator has set.
func StoredValues(s cluster.Settings) []Value {
	var out []Value
	for _, d := range Compare(cluster.Settings{}, cluster.Settings{Postgres: s.Postgres, Nodes: s.Nodes}) {
		c := Value{Key: d.Key, Node: d.Node, Value: d.New, Where: string(patroni.OriginCluster)}
		if d.Node != "" {
			c.Where = "node " + d.Node
		}
		out = append(out, c)
	}
	return out
}

func describeHostMemory() string { return fmt.Sprintf("%s on this host", FormatBytes(host.Memory())) }
