package config

import (
	"fmt"
	"maps"
	"slices"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// ClusterValues are the settings of the whole cluster that are no parameters.
func ClusterValues(s cluster.Settings) []Value {
	var out []Value
	usual := cluster.Settings{Profile: cluster.Profiles[0]}
	for _, x := range settings {
		c := Value{Key: x.key, Value: joined(x, x.get(s)), Where: string(patroni.OriginCluster), Help: x.help}
		if c.Value == joined(x, x.get(usual)) {
			c.Where = string(patroni.OriginDefault)
		}
		out = append(out, c)
	}
	return out
}

// FirewallValues are what single nodes' firewalls have otherwise.
func FirewallValues(s cluster.Settings) []Value {
	var out []Value
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		for _, x := range firewallSettings {
			if text := x.text(s.Nodes[name].Firewall); text != "" {
				out = append(out, Value{Key: x.key, Node: name, Value: text, Where: "node " + name})
			}
		}
	}
	return out
}

// StoredValues are the parameters that the operator has set.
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

// hostMemory is the host's memory in words, for the document.
func hostMemory() string { return fmt.Sprintf("%s on this host", FormatBytes(host.Memory())) }
