package settings

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/programs"
)

// applyChanges is like [config.Apply], and also adds and removes preloaded libraries.
func (m *Manager) applyChanges(ctx context.Context, s cluster.Settings, req api.SettingsRequest) (_ cluster.Settings, err error) {
	for _, c := range req.Changes {
		isPreload := strings.EqualFold(c.Key, config.ParameterPrefix+config.PreloadParameter)
		if isPreload && (c.Op == config.ChangeAdd || c.Op == config.ChangeRemove) {
			current, err := m.configuredLibraries(ctx, s, req.Node)
			if err != nil {
				return s, err
			}
			if c, err = config.ChangeLibraries(current, c); err != nil {
				return s, config.BadRequest(err)
			}
		}
		if s, err = config.Apply(s, req.Node, []config.Change{c}); err != nil {
			return s, err
		}
	}
	return s, nil
}

// configuredLibraries returns the preloaded libraries of a node, or of the cluster. Unless s has them, they are in the database's
// own configuration file.
func (m *Manager) configuredLibraries(ctx context.Context, s cluster.Settings, node string) (string, error) {
	for _, parameters := range []map[string]string{s.Nodes[node].Postgres, s.Postgres} {
		for name, value := range parameters {
			if strings.EqualFold(name, config.PreloadParameter) {
				return value, nil
			}
		}
	}
	s.Nodes = nil
	results := programs.TrySettings(ctx, m.n, programs.SettingsTrial{Settings: s, Names: []string{config.PreloadParameter}})
	for _, name := range slices.Sorted(maps.Keys(results)) {
		if value, ok := results[name].Value.Values[config.PreloadParameter]; ok {
			return value, nil
		}
	}
	return "", cluster.Errorf(cluster.CodeUnavailable, "no data node could read %s: set the whole list with =", config.PreloadParameter)
}

// warnOfRemovedLibraries names the loaded libraries that the new value lacks. The difference of the settings omits those that
// come from the database's own configuration file.
func (p *plan) warnOfRemovedLibraries(states map[string]api.SettingsState) {
	var removed []string
	for node, wanted := range p.wanted {
		value, changed := wanted[config.PreloadParameter]
		row, _ := states[node].Parameter(config.PreloadParameter)
		for _, name := range config.SplitLibraries(row.Setting) {
			if changed && !slices.Contains(config.SplitLibraries(value), name) && !slices.Contains(removed, name) {
				removed = append(removed, name)
			}
		}
	}
	if len(removed) > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("this removes %s from %s; += adds a library and keeps the others",
			strings.Join(removed, ", "), config.PreloadParameter))
	}
}
