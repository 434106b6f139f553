package member

import (
	"cmp"
	"context"
	"fmt"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func (m *Manager) planLeave(ctx context.Context, n *node.Node, req api.LeaveRequest) (api.Plan, error) {
	if !req.Last && len(n.World().Members) <= 1 {
		return api.Plan{}, m.lastNodeError()
	}
	o := observeLeave(n.World(), n.Status(ctx), n.Config.Name)
	o.allowEven = req.AllowEven
	if ok, reason := decideLeave(o); !ok {
		return api.Plan{}, cluster.Errorf(cluster.CodeConflict, "this node cannot leave: %s", reason)
	}
	p := api.Plan{Title: fmt.Sprintf("Remove %s from the cluster", n.Config.Name)}
	if o.leader && o.members > 1 {
		move := api.SwitchoverPlan(n.Config.Name, "the best replica")
		p.Steps, p.Clients = []string{move.Title + " first."}, move.Clients
	}
	if n.Config.Role == cluster.RoleData {
		p.Steps = append(p.Steps, "PostgreSQL stops here. Its data is moved aside, not deleted.")
	}
	p.Steps = append(p.Steps, "The node is removed from the member list.")
	return p, nil
}

func (m *Manager) planRemove(ctx context.Context, _ *node.Node, req api.MemberRemoveRequest) (api.Plan, error) {
	obs, _, err := m.observeRemove(ctx, req.Name)
	if err != nil {
		return api.Plan{}, err
	}
	obs.allowEven = req.AllowEven
	if err := decideRemove(obs); err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: fmt.Sprintf("Remove %s from the cluster permanently", req.Name)}
	switch {
	case obs.orphan:
		p.Steps = []string{"The node's leftover entries are removed."}
	case obs.joining:
		p.Steps = []string{"The node's unfinished join is cancelled."}
	case obs.unreachable:
		p.Steps = []string{"The node does not answer: when it comes back, it is notified and stops."}
	case obs.etcdID == 0:
		p.Steps = []string{"The node no longer has an etcd member: it is notified and stops its services."}
	default:
		p.Steps = []string{"Its PostgreSQL stops; if it is the primary, it switches over first.", "Its data stays where it is."}
	}
	return p, nil
}

func (m *Manager) planReplace(ctx context.Context, _ *node.Node, req api.MemberReplaceRequest) (api.Plan, error) {
	obs, err := m.observeReplace(ctx, req.Name)
	if err != nil {
		return api.Plan{}, err
	}
	obs.newRole = req.Role
	if err := decideReplace(obs); err != nil {
		return api.Plan{}, err
	}
	return api.Plan{Title: fmt.Sprintf("Replace %s with a new host", req.Name), Steps: []string{
		fmt.Sprintf("A join token for a new %s is created.", cmp.Or(string(req.Role), "host")),
		fmt.Sprintf("When the new node joins, %s is removed.", req.Name),
	}}, nil
}
