package settings

import (
	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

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
			registerFloatingTasks(m.n)
			PreparePoolerTask.Register(m.n, node.Action(m.programs.PreparePooler))
		},
	}
}
