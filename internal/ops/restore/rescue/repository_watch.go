package rescue

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/planner"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/pgbackrest"
)

const (
	repositoryInterval = 10 * time.Second
	// The first read waits for shortOutage, or for ordinaryOutage on a node that a failover may be about to promote.
	shortOutage    = 3 * time.Second
	ordinaryOutage = 15 * time.Second
	// firstAnswerTimeout is how long a silent repository holds up the advice of status.
	firstAnswerTimeout = 20 * time.Second
)

// repositoryWatch fills [api.Report.Repository] while the cluster has no primary. It needs neither etcd nor a data directory.
type repositoryWatch struct {
	n       *node.Node
	disk    *worker.Disk
	planner *planner.Planner
	own     OwnRepository

	since time.Time // the start of the outage
	wal   ownWAL
	seen  atomic.Pointer[api.Repository]
}

// OwnRepository returns the repository that this node reads without another node, or nil if there is none.
type OwnRepository func(context.Context) (e *pgbackrest.Runner, local bool, err error)

// NewRepositoryWatch returns a node's watch.
func NewRepositoryWatch(n *node.Node, disk *worker.Disk, planner *planner.Planner, own OwnRepository) *repositoryWatch {
	return &repositoryWatch{n: n, disk: disk, planner: planner, own: own}
}

// Job reads the repository and this node's WAL while there is no primary.
func (w *repositoryWatch) Job() schedule.Job {
	return schedule.Job{
		Name: "read the repository during an outage", Every: repositoryInterval, While: w.lacksPrimary, Run: w.read,
		Sooner: func() time.Duration {
			if w.seen.Load() == nil {
				return time.Second
			}
			return 0
		},
		Stop: func() {
			w.since = time.Time{}
			w.seen.Store(nil)
		},
	}
}

func (w *repositoryWatch) lacksPrimary() bool {
	// Without a quorum, the last primary remains the gate's owner, so etcd must confirm it.
	world := w.n.World()
	if isLeaderInEtcd := world.ViewFresh && w.n.HoldsLeaderKey(world.View); isLeaderInEtcd && w.n.AdmitsWriters() {
		return false
	}
	for _, r := range w.n.Peers.RecentReports() {
		if switchover.AcceptsWrites(r) {
			return false
		}
	}
	return true
}

func (w *repositoryWatch) read(ctx context.Context) error {
	if w.since.IsZero() {
		w.since = time.Now()
	}
	delay := shortOutage
	if w.n.World().ViewFresh && w.disk.HasDatabase() {
		delay = ordinaryOutage
	}
	if time.Since(w.since) < delay {
		return nil
	}
	silent := &api.Repository{State: api.RepositoryUnreachable, Problem: "it has not answered yet"}
	timer := time.AfterFunc(firstAnswerTimeout, func() { w.seen.CompareAndSwap(nil, silent) })
	e, local, err := w.own(ctx)
	seen := api.Repository{State: api.RepositoryEmpty} // if this node has no repository
	switch {
	case err != nil:
		seen = api.Repository{State: api.RepositoryUnreachable, Problem: message.AsRefusal(err).Error()}
	case e != nil:
		seen = describeRepository(w.planner.NewSelector(ctx).Plan(ctx, e, target.Target{ArchiveEnd: true}))
	}
	seen.Local = local
	timer.Stop() // the repository has answered; reading this node's WAL may take longer
	w.wal.addTo(ctx, &seen, w.n.Config.Postgres.DataDir)
	w.seen.Store(&seen)
	return nil
}

func (w *repositoryWatch) Report(r *api.Report) {
	if seen := w.seen.Load(); seen != nil && w.lacksPrimary() { // a slow read delays the job's stop
		r.Repository = *seen
	}
}

// describeRepository reports the plan of a rescue, so that a repository counts as restorable only if the restore accepts it.
func describeRepository(plan selection.Plan, err error) api.Repository {
	switch {
	case errors.As(err, new(*cluster.Error)):
		return api.Repository{State: api.RepositoryEmpty}
	case err != nil:
		return api.Repository{State: api.RepositoryUnreachable, Problem: message.AsRefusal(err).Error()}
	}
	last := plan.LastReached()
	out := api.Repository{
		State: api.RepositoryRestorable, From: selection.RestorableFrom(plan.First().Backup), LastWAL: last.File.String(), Until: last.At,
		Timeline: int(last.File.Timeline), LSN: (last.File.Number(plan.SegmentSize) + 1) * plan.SegmentSize,
	}
	for _, c := range plan.Candidates {
		if from := selection.RestorableFrom(c.Backup); from.Before(out.From) {
			out.From = from
		}
	}
	return out
}
