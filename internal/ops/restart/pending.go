package restart

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// UpgradeOrder lists the data nodes in the order in which an upgrade restarts them. It fails unless all can be restarted.
func UpgradeOrder(ctx context.Context, n *node.Node) ([]string, error) {
	o, err := observeRestart(ctx, n)
	if err != nil {
		return nil, err
	}
	return decideUpgradeOrder(o)
}

// decideUpgradeOrder lists the data nodes, the primary last. It fails unless all can be restarted.
func decideUpgradeOrder(o restartObservation) ([]string, error) {
	var order []string
	for _, m := range o.Members {
		switch {
		case m.Role != cluster.RoleData:
		case !m.Reachable:
			return nil, cluster.Errorf(cluster.CodeConflict,
				"the daemon on %s does not answer: bring it back first, so that all nodes are upgraded", m.Name)
		case m.Name != o.Leader:
			order = append(order, m.Name)
		}
	}
	// A full rolling restart must be possible before any change. A replica that its restart may repair comes first.
	request := api.RestartRequest{Rolling: true}
	if i := slices.IndexFunc(order, o.isStalledByUpdate); i >= 0 {
		request.Node = order[i]
		order = slices.Concat(order[i:], order[:i])
	}
	if _, err := decideRestart(o, request); err != nil {
		return nil, err
	}
	return append(order, o.Leader), nil
}

// ApplyPending performs the pending restarts of one node for a caller that holds the cluster lock.
func ApplyPending(ctx context.Context, n *node.Node, op *ops.Run, name string) error {
	return ApplyPendingInto(ctx, n, op, name, &api.RestartResult{Renewed: map[string][]string{}})
}

// ApplyPendingInto is like ApplyPending, and adds what it has restarted to r.
func ApplyPendingInto(ctx context.Context, n *node.Node, op *ops.Run, name string, r *api.RestartResult) error {
	o, err := observeRestart(ctx, n)
	if err != nil {
		return err
	}
	// Switch over if the node is the primary at this point.
	p, err := decideRestart(o, api.RestartRequest{Node: name, Rolling: true, Pending: true})
	if err != nil || p.empty() {
		return err
	}
	done, err := executePlan(ctx, n, op, o, p)
	r.Restarted = append(r.Restarted, done.Restarted...)
	r.StillPending = append(r.StillPending, done.StillPending...)
	for name, components := range done.Renewed {
		r.Renewed[name] = components
	}
	if done.HandedOver != "" {
		r.HandedOver = done.HandedOver
	}
	if err != nil {
		return err
	}
	return WaitSuccessor(ctx, n, op)
}
