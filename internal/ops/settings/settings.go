// Package settings changes the cluster's settings and shows them: each change is tried by
// PostgreSQL before it is stored, and taken back when the nodes cannot follow it.
package settings

import (
	"context"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
)

// Settings are those of the cluster, as a data node can change them.
type Settings struct {
	*node.Node
	programs *programs.Manager
}

// New returns the component that changes settings. programs is nil on a witness.
func New(n *node.Node, programs *programs.Manager) *Settings {
	return &Settings{Node: n, programs: programs}
}

// Operations are all that can be asked for.
func (n *Settings) Operations() []ops.Spec {
	return []ops.Spec{ops.Implement(api.OpConfig, ops.Lock|ops.DataNode, n.foretell, n.change)}
}

// Endpoints are what the command line asks about them.
func (n *Settings) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.Operator.Allow("GET /v1/config", n.configHandler),
		node.Operator.Allow("GET /v1/config/history", n.configHistoryHandler),
		node.Operator.Allow("GET /v1/config/document", n.configDocumentHandler),
		node.Operator.Allow("POST /v1/config/plan", n.configPlanHandler),
	}
}

// foretell says what a change would come to.
func (n *Settings) foretell(ctx context.Context, _ *node.Node, req api.SettingsRequest) (api.Plan, error) {
	p, err := n.planConfig(ctx, req)
	if err != nil {
		return api.Plan{}, err
	}
	return p.Plan(), nil
}

// states asks every data node how far it is; who does not answer is not in the map.
func (n *Settings) states(ctx context.Context) map[string]api.SettingsState {
	out := map[string]api.SettingsState{}
	for name, a := range programs.SettingsStateTask.RunOnAll(ctx, n.Node, node.None{}) {
		if a.Err == nil {
			out[name] = a.Value
		}
	}
	return out
}
