package member

import (
	"cmp"
	"context"
	"fmt"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func (ms *Manager) planLeave(ctx context.Context, n *node.Node, req api.LeaveRequest) (api.Plan, error) {
	if !req.Last && len(n.World().Members) <= 1 {
		return api.Plan{}, ms.lastNodeError()
	}
	o := observeLeave(n.World(), n.Status(ctx), n.Config.Name)
	o.allowEven = req.AllowEven
	if ok, reason := decideLeave(o); !ok {
		return api.Plan{}, cluster.Errorf(cluster.CodeConflict, "this node cannot leave: %s", reason)
	}
	p := api.Plan{Title: fmt.Sprintf("Take %s out of the cluster", n.Config.Name)}
	if o.leader && o.members > 1 {
		move := api.SwitchoverPlan(n.Config.Name, "the best replica")
		p.Steps, p.Clients = []string{move.Title + " first."}, move.Clients
	}
	if n.Config.Role == cluster.RoleData {
		p.Steps = append(p.Steps, "PostgreSQL stops here. Its data is moved aside, not deleted.")
	}
	p.Steps = append(p.Steps, "The others count it as a member no more.")
	return p, nil
}

func (ms *Manager) planRemove(ctx context.Context, _ *node.Node, req api.MemberRemoveRequest) (api.Plan, error) {
	obs, _, err := ms.observeRemove(ctx, req.Name)
	if err != nil {
		return api.Plan{}, err
	}
	obs.allowEven = req.AllowEven
	if err := decideRemove(obs); err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: fmt.Sprintf("Take %s out of the cluster for good", req.Name)}
	switch {
	case obs.orphan:
		p.Steps = []string{"What is left of it is taken out."}
	case obs.joining:
		p.Steps = []string{"Its join, which was begun and not ended, is dropped."}
	case obs.unreachable:
		p.Steps = []string{"It does not answer: it is told when it comes back, and stops then."}
	case obs.etcdID == 0:
		p.Steps = []string{"It has no etcd member any more: it is told, and stops what it still runs."}
	default:
		p.Steps = []string{"Its PostgreSQL stops; if it is the primary, it switches over first.", "Its data stays where it is."}
	}
	return p, nil
}

func (ms *Manager) planReplace(ctx context.Context, _ *node.Node, req api.MemberReplaceRequest) (api.Plan, error) {
	obs, err := ms.observeReplace(ctx, req.Name)
	if err != nil {
		return api.Plan{}, err
	}
	obs.newRole = req.Role
	if err := decideReplace(obs); err != nil {
		return api.Plan{}, err
	}
	return api.Plan{Title: fmt.Sprintf("Let a new host take the place of %s", req.Name), Steps: []string{
		fmt.Sprintf("A token is made, with which a new %s can join.", cmp.Or(string(req.Role), "host")),
		fmt.Sprintf("When it joins, %s is taken out.", req.Name),
	}}, nil
}
