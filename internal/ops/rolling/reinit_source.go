package rolling

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/datacheck"
)

// decideSource refuses a damaged primary as the source of a copy. A primary that only lacks pages may be copied while the old data is
// kept, because new commits need a second node. pg_basebackup would fail on any other damage.
func decideSource(primary string, state api.DataState, req api.ReinitRequest) error {
	failsCopy := state.Reported != "" || slices.ContainsFunc(state.Damage, func(f datacheck.Finding) bool { return !f.IsLoss() })
	if !state.IsDamaged() || !failsCopy && !req.Discard {
		return nil
	}
	return cluster.Errorf(cluster.CodeConflict, "the data on the primary %s is damaged (%s), and %s may have the only intact copy: %s",
		primary, state.DamageText(), req.Node, api.RepairCommand)
}

// verifySource reads the primary's data before a replica's is deleted.
func verifySource(ctx context.Context, n *node.Node, op *ops.Run, from switchover.Observation, req api.ReinitRequest) error {
	if primary, _ := from.Member(from.Leader); primary.Reachable && primary.Version != api.Version {
		op.Report("warning: the data of %s is not verified first, because it runs another version of pgha", from.Leader)
		return nil
	}
	report, err := integrity.Verify(ctx, n, op, integrity.Options{PrimaryOnly: true})
	if replica, _ := from.Member(req.Node); err != nil && replica.Streaming && ctx.Err() == nil {
		// The replica is replaced because it is broken, so it must not be needed.
		op.Report("trying again without %s: %s", req.Node, err)
		report, err = integrity.Verify(ctx, n, op, integrity.Options{PrimaryOnly: true, Without: req.Node})
	}
	if err != nil {
		return err
	}
	for _, data := range report.Nodes {
		if data.Node == from.Leader && data.NotVerified == "" {
			op.Report("%s", data.Summary())
			return decideSource(from.Leader, data.DataState, req)
		}
	}
	return primaryChangedError(from.Leader)
}

func primaryChangedError(verified string) error {
	return cluster.Errorf(cluster.CodeConflict, "%s is not the primary any more, so no data was replaced: repeat the command", verified)
}
