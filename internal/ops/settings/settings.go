// Package settings shows and changes the cluster's settings. PostgreSQL validates each change before it is stored, and a change
// that the nodes cannot apply is rolled back.
package settings

import (
	"context"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
)

// Manager reads the cluster's settings and, on a data node, changes them.
type Manager struct {
	*node.Node
	programs *programs.Manager
}

// New returns the component that changes settings. programs is nil on a witness.
func New(n *node.Node, programs *programs.Manager) *Manager {
	return &Manager{Node: n, programs: programs}
}

// Feature declares changes of the settings.
func (m *Manager) Feature() ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{ops.Implement(api.OpConfig, ops.Lock|ops.DataNode, m.planChange, m.change)},
		Endpoints: []node.Endpoint{
			node.Operator.Allow("GET /v1/config", m.configHandler),
			node.Operator.Allow("GET /v1/config/history", m.configHistoryHandler),
			node.Operator.Allow("GET /v1/config/document", m.configDocumentHandler),
			node.Operator.Allow("POST /v1/config/plan", m.configPlanHandler),
		},
		Tasks: func() {
			registerFloatingTasks(m.Node)
			PreparePoolerTask.Register(m.Node, node.Action(m.programs.PreparePooler))
		},
	}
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
	for name, a := range programs.SettingsStateTask.RunOnAll(ctx, m.Node, node.None{}) {
		if a.Err == nil {
			out[name] = a.Value
		}
	}
	return out
}
