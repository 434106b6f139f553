package integrity

import (
	"context"
	"errors"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// CheckRewind returns the reason why this node's data must not be rewound from the primary, or nil.
func CheckRewind(ctx context.Context, n *node.Node) error {
	l, err := n.Leadership(ctx)
	if err != nil {
		return err
	}
	w := n.World()
	if w.Data == nil {
		return errors.New("pgha has not read the cluster's state yet")
	}
	known, err := fetch(ctx, n)
	if err != nil {
		return err
	}
	return decideRewind(l.View.Leader, known[l.View.Leader], w.Restoring != nil)
}

// decideRewind keeps a node's data while the primary is damaged: pg_rewind cuts each file to the primary's size, and copies pages
// without checking them. A node with damage of its own is kept too, because other tables may be intact only there.
func decideRewind(primary string, state api.DataState, restoring bool) error {
	const kept = "PostgreSQL stays stopped and its data is kept, because a rewind could copy the damage of the primary %s: %s"
	switch {
	case restoring:
	case state.IsDamaged():
		return cluster.Errorf(cluster.CodeConflict, kept, primary, api.RepairCommand)
	case state.MayLackMore:
		return cluster.Errorf(cluster.CodeConflict, kept, primary,
			"it had more damaged files than were listed. Save this node's data, and then copy the primary with pgha reinit")
	}
	return nil
}
