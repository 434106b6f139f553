package rolling

import (
	"context"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/keep"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/switchover"
)

// askToReplace returns the verdict on the data of the requested node.
func askToReplace(o switchover.Observation, primary api.DataState, req api.ReinitRequest) keep.Verdict {
	m, _ := o.Member(req.Node)
	return keep.Decide(keep.Facts{
		Occasion: keep.Reinit, Node: req.Node, Primary: o.Leader, PrimaryData: primary, Discard: req.Discard, Ahead: m.Ahead,
		Broken: m.DataDir.State == api.DataDirBroken,
	})
}

// decideVerifiable refuses to delete a replica's data if this node cannot verify the primary's first.
func decideVerifiable(o switchover.Observation, req api.ReinitRequest) error {
	if primary, _ := o.Member(o.Leader); !req.Discard || !primary.Reachable || primary.Version == api.Version {
		return nil // the verification itself refuses a silent primary
	}
	return cluster.Errorf(cluster.CodeConflict, "the data of %s is kept, because this node cannot verify the primary, which runs another "+
		"version of pgha: run the command on %s, or omit --discard", req.Node, o.Leader)
}

// verifySource reads the primary's data before a replica's is deleted.
func verifySource(ctx context.Context, n *node.Node, op *ops.Run, from switchover.Observation, req api.ReinitRequest) error {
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
			return askToReplace(from, data.DataState, req).Refusal()
		}
	}
	return primaryChangedError(from.Leader)
}

func primaryChangedError(verified string) error {
	return cluster.Errorf(cluster.CodeConflict, "%s is not the primary any more, so no data was replaced: repeat the command", verified)
}
