package integrity

import (
	"context"
	"errors"

	"pgha/internal/base/pace"
	"pgha/internal/node"
	"pgha/internal/pg/datacheck"
)

// neverChecked is part of every verdict.
var neverChecked = []string{
	"outdated pages with a correct checksum",
	"pages that all nodes lack, unless an index or a map shows that a table is too short",
	"whether indexes match their tables",
	"the WAL and pg_multixact",
}

// truncationTask runs on the primary, because it sends several queries for each table.
var truncationTask = node.Task[truncationRequest, datacheck.Truncations]{Name: "find-truncated"}

// truncationRequest has the arguments of [datacheck.FindTruncated].
type truncationRequest struct {
	Horizon uint64               `json:"horizon"`
	Damaged []datacheck.Relation `json:"damaged"`
	Share   pace.Share           `json:"share"`
}

func findTruncatedHere(ctx context.Context, n *node.Node, req truncationRequest) (datacheck.Truncations, error) {
	self, err := n.Member(n.Config.Name)
	if err != nil {
		return datacheck.Truncations{}, err
	}
	ctx, stop := n.PaceWork(ctx, req.Share)
	defer stop()
	return datacheck.FindTruncated(ctx, CopyOn(n, self), req.Horizon, req.Damaged)
}

// addTruncations follows the other checks, because it must not query what they have found damaged.
func (v *verification) addTruncations(ctx context.Context, horizon uint64, found datacheck.Findings) error {
	primary := v.participants[0].member
	req := truncationRequest{Horizon: horizon, Share: v.share.For(int64(v.totalBytes))}
	if req.Share == pace.InDaemon { // PostgreSQL does this work
		req.Share = pace.Scheduled
	}
	for _, f := range found[primary.Name] {
		if f.IsInCommits() { // a query would mark rows as aborted, and the WAL can carry that mark to the replicas
			v.notChecked = append(v.notChecked, "tables that are truncated on all nodes")
			return nil
		}
		req.Damaged = append(req.Damaged, f.Relation)
	}
	short, err := truncationTask.RunOn(ctx, v.n, primary, req)
	if err != nil {
		return err
	}
	for _, database := range short.Incomplete {
		v.notChecked = append(v.notChecked, "the length of locked, unreadable or damaged tables in the database "+database)
	}
	shared, err := datacheck.SharedTruncations(ctx, short.Findings, v.copies())
	found.Add(short.Findings...)
	found.Add(shared...)
	return err
}

func (v *verification) addLostCommits(ctx context.Context, found datacheck.Findings) error {
	if len(v.participants) == 1 {
		v.notChecked = append(v.notChecked, "pg_xact, which needs a second node")
		return nil
	}
	ctx, stop := v.n.PaceWork(ctx, v.share.For(int64(v.totalBytes)))
	defer stop()
	lost, err := datacheck.CompareCommits(ctx, v.copies(), v.spreadsCheckpoints())
	if errors.Is(err, datacheck.ErrCheckpoint) && len(found) > 0 { // the damage that explains the failure must be stored
		v.notChecked = append(v.notChecked, "a difference in pg_xact, because a checkpoint has failed")
		return nil
	}
	found.Add(lost...)
	return err
}
