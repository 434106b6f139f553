// Package settings shows and changes the cluster's settings. PostgreSQL validates each change before it is stored, and a change
// that the nodes cannot apply is rolled back.
package settings

import (
	"context"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/programs"
)

// Manager reads the cluster's settings and, on a data node, changes them.
type Manager struct {
	n        *node.Node
	programs *programs.Manager
}

// New returns the component that changes settings. programs is nil on a witness.
func New(n *node.Node, programs *programs.Manager) *Manager {
	return &Manager{n: n, programs: programs}
}

func (m *Manager) planChange(ctx context.Context, _ *node.Node, req api.SettingsRequest) (api.Plan, error) {
	p, err := m.planConfig(ctx, req)
	if err != nil {
		return api.Plan{}, err
	}
	return p.Plan(), nil
}

// nodeStates returns the settings state of each reachable data node.
func (m *Manager) nodeStates(ctx context.Context) map[string]api.SettingsState {
	out := map[string]api.SettingsState{}
	for name, a := range programs.SettingsStateTask.RunOnAll(ctx, m.n, node.None{}) {
		if a.Err == nil {
			out[name] = a.Value
		}
	}
	return out
}
