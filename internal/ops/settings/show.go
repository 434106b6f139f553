package settings

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

const queryTimeout = 5 * time.Second

// view returns the stored cluster settings and the data nodes' effective PostgreSQL parameters. A witness knows only the stored settings.
func (m *Manager) view(ctx context.Context) (api.SettingsView, error) {
	var v api.SettingsView
	store, err := m.n.Store()
	if err != nil {
		return v, err
	}
	s, rev, err := store.Settings(ctx)
	if err != nil {
		return v, err
	}
	v.Rev, v.Nodes = rev, m.n.DataNodes()
	v.Values = config.ClusterValues(s)
	if m.n.Config.Role != cluster.RoleData {
		v.Values = append(v.Values, config.StoredValues(s)...)
		return v, nil
	}
	states := m.nodeStates(ctx)
	for _, name := range m.n.DataNodes() {
		if _, ok := states[name]; !ok {
			v.Silent = append(v.Silent, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(states)) {
		c := config.Value{Key: config.KeyMemory, Node: name, Value: config.FormatBytes(states[name].Memory),
			Where: "node " + name + " (pgha.yml, or all of the host's)"}
		if override := s.Nodes[name].Memory; override != "" {
			c.Value, c.Where = override, "node "+name
		}
		v.Values = append(v.Values, c)
	}
	v.Values = append(v.Values, config.FirewallValues(s)...)
	v.Values = append(v.Values, mergeParameters(states)...)
	return v, nil
}

// mergeParameters returns one row for a parameter that is equal on all nodes, and otherwise one row per node.
func mergeParameters(states map[string]api.SettingsState) []config.Value {
	rows := map[string]map[string]config.Value{} // by key and node
	put := func(node string, c config.Value) {
		if rows[c.Key] == nil {
			rows[c.Key] = map[string]config.Value{}
		}
		rows[c.Key][node] = c
	}
	for node, s := range states {
		for _, row := range s.Settings {
			put(node, config.Value{Key: config.ParameterPrefix + row.Name, Value: row.Shown, Where: "PostgreSQL's default", Quiet: true})
		}
		for _, p := range s.Parameters {
			put(node, managedValue(s, node, p))
		}
		for _, f := range s.Foreign {
			c := config.Value{Key: config.ParameterPrefix + f.Name, Value: f.Value,
				Where: "not by pgha: " + f.Where, Quiet: f.Where == "postgresql.base.conf"}
			if row, ok := s.Parameter(f.Name); ok && row.Pending {
				c.Restart = []string{node}
			} else if ok {
				c.Value = row.Shown // Patroni may store "true" where PostgreSQL shows "on"
			}
			put(node, c)
		}
	}
	var out []config.Value
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		out = append(out, mergeRows(rows[key], len(states))...)
	}
	return out
}

// managedValue returns the row for a parameter that pgha sets, in PostgreSQL's spelling.
func managedValue(s api.SettingsState, node string, p patroni.Parameter) config.Value {
	c := config.Value{Key: config.ParameterPrefix + p.Name, Value: p.Value, Where: string(p.Origin),
		Quiet: p.Owned || p.Origin == patroni.OriginDefault}
	if p.Origin == patroni.OriginNode {
		c.Where = "node " + node
	}
	if row, ok := s.Parameter(p.Name); ok {
		c.Key = config.ParameterPrefix + row.Name
		// A replica starts with at least the primary's value.
		if row.Pending || patroni.StandbyNeedsAtLeastPrimary(row.Name) && row.Setting != p.Value {
			c.Restart = []string{node}
		}
	}
	return c
}

func mergeRows(nodes map[string]config.Value, nodeCount int) []config.Value {
	names := slices.Sorted(maps.Keys(nodes))
	first := nodes[names[0]]
	same := len(names) == nodeCount
	var restart []string
	for _, name := range names {
		same = same && nodes[name].Value == first.Value && nodes[name].Where == first.Where
		restart = append(restart, nodes[name].Restart...)
	}
	if same {
		first.Restart = restart
		return []config.Value{first}
	}
	var out []config.Value
	for _, name := range names {
		c := nodes[name]
		c.Node, c.Quiet = name, c.Quiet && strings.HasPrefix(c.Where, "PostgreSQL")
		out = append(out, c)
	}
	return out
}

func (m *Manager) configHandler(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 3*queryTimeout)
	defer cancel()
	v, err := m.view(ctx)
	api.Reply(w, v, err)
}

func (m *Manager) configDocumentHandler(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 3*queryTimeout)
	defer cancel()
	d, err := func() (d api.SettingsDocument, err error) {
		store, err := m.n.Store()
		if err != nil {
			return d, err
		}
		s, rev, err := store.Settings(ctx)
		if err != nil {
			return d, err
		}
		v, err := m.view(ctx)
		if err != nil {
			return d, err
		}
		return api.SettingsDocument{Rev: rev, Text: config.FormatDocument(s, v.Values)}, nil
	}()
	api.Reply(w, d, err)
}
