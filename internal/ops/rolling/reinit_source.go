package rolling

import (
	"context"
	"fmt"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/datasafety"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/switchover"
)

// askToReplace returns the verdict on the data of the requested node.
func askToReplace(o switchover.Observation, primary api.DataState, req api.ReinitRequest) datasafety.Verdict {
	m, _ := o.Member(req.Node)
	return datasafety.Decide(datasafety.Facts{
		Occasion: datasafety.Reinit, Node: req.Node, Primary: o.Leader, PrimaryData: primary, Discard: req.Discard, Ahead: m.Ahead,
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
	if err := requireReadable(ctx, n, from.Leader, req.Node); err != nil {
		return err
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
			return askToReplace(from, data.DataState, req).Refusal()
		}
	}
	return primaryChangedError(from.Leader)
}

// requireReadable keeps a replica's data unless PostgreSQL can read every file of the primary.
func requireReadable(ctx context.Context, n *node.Node, primary, replica string) error {
	member, err := n.Member(primary)
	if err != nil {
		return err
	}
	paths, err := unreadableTask.RunOn(ctx, n, member, node.None{})
	if err != nil {
		return fmt.Errorf("the data of %s is kept, because pgha could not check the files of %s: %w", replica, primary, err)
	}
	if problem := pgdata.UnreadableError(paths); problem != nil {
		return cluster.Errorf(cluster.CodeConflict, "the data of %s is kept, because on %s %v", replica, primary, problem)
	}
	return nil
}

func primaryChangedError(verified string) error {
	return cluster.Errorf(cluster.CodeConflict, "%s is not the primary any more, so no data was replaced: repeat the command", verified)
}
