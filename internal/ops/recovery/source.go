package recovery

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/patroni"
)

const (
	// sourceDelay lets a start or an election pass before the node reads its WAL and its repository.
	sourceDelay    = 2 * time.Second
	sourceInterval = 30 * time.Second
)

// examinedSource is outdated once a premise changes, as when the data disk is mounted.
type examinedSource struct {
	api.RecoverySource
	premises sourcePremises
}

type sourcePremises struct{ canServe, runsEtcd, isDataAbsent bool }

func (r *Recovery) sourcePremises() sourcePremises {
	return sourcePremises{canServe: r.deps.SelfFence.CanServe(), runsEtcd: r.deps.Etcd() != nil, isDataAbsent: r.isDataAbsent.Load()}
}

// sourceJob examines this node while it may have to start a generation, so that status gives the verdict of the plan.
func (r *Recovery) sourceJob() schedule.Job {
	applies := func() bool { return !r.n.World().ViewFresh || !r.deps.SelfFence.CanServe() }
	return schedule.Job{
		Name: "examine the node for a recovery", Long: true, While: applies, Every: time.Hour,
		Sooner: func() time.Duration {
			if generations := r.n.Generations(); r.deps.SelfFence.Removal() != nil || generations.Newest.ID != generations.Joined.ID {
				return 0 // a former member may stay up for months
			}
			return sourceInterval
		},
		On: func() any { return r.sourcePremises() },
		Run: func(ctx context.Context) error {
			if !poll.Sleep(ctx, sourceDelay) || !applies() {
				return nil
			}
			if r.deps.SelfFence.CanServe() {
				r.awaitEtcd(ctx) // reading its files would lock them
			}
			premises := r.sourcePremises()
			r.source.Store(&examinedSource{r.examineSource(ctx), premises})
			return nil
		},
		Stop: func() { r.source.Store(nil) },
	}
}

func (r *Recovery) reportSource(_ context.Context, report *api.Report) {
	r.isDataAbsent.Store(report.DataDir.IsAbsent())
	if source := r.source.Load(); source != nil && source.premises == r.sourcePremises() {
		report.Recovery = source.RecoverySource
	}
}

func (r *Recovery) examineSource(ctx context.Context) api.RecoverySource {
	b, err := r.readLocalState(ctx)
	view := r.readRepository(ctx)
	commits := view.correct(r.coverage(b))
	return api.RecoverySource{Complete: commits.Complete, Text: commits.Text, Snapshot: r.newestUsableSnapshot(), NeedsSnapshot: err != nil,
		Timeline: int(view.end.Timeline), LSN: view.end.LSN, Unusable: r.databaseProblem()}
}

// coverage says whether this node has every acknowledged commit, by its own records.
func (r *Recovery) coverage(b sourceState) node.CommitCoverage {
	switch fence := r.deps.SelfFence.Fenced(); {
	case patroni.SystemID(r.n.Config.Postgres.DataDir) == "":
		return node.CommitCoverage{Text: "this node has no database, so it lacks all commits that its backup repository does not have"}
	case fence != nil && fence.Kind == selffence.KindDiskRolledBack:
		return node.CommitCoverage{Text: "this node's disk was rolled back to an older state: it lacks all commits acknowledged since"}
	case b.keys == nil && b.lastKnown.Record == nil:
		return node.CommitCoverage{Text: "the snapshot is the only record of this cluster, " +
			"so it is unknown whether this node has every acknowledged commit"}
	}
	return r.checkWatermark(node.EvaluateCoverage(r.n.Config.Name, b.lastKnown), b.keys)
}

// newestUsableSnapshot returns the path of the snapshot that this node took last, or "".
func (r *Recovery) newestUsableSnapshot() string {
	all, _ := api.ListSnapshots(r.n.Paths) // the pattern is valid
	for _, s := range all {
		if s.Damaged == "" && s.ClusterID == r.n.State.ClusterID && s.Node == r.n.Config.Name && s.Reason != reasonBeforeRestore {
			return s.File
		}
	}
	return ""
}
