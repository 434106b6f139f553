package rolling

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/schedule"
	"pgha/internal/gate"
	"pgha/internal/node"
)

const aheadInterval = 5 * time.Second

// aheadWatch finds the replicas that have replayed WAL which this primary has lost in a crash. Such a replica cannot follow, but
// Patroni sees no need for a rewind, because the crash recovery has skipped past the replica's position.
type aheadWatch struct {
	n               *node.Node
	primaryTimeline func() int
	// judged has the last result for each replica. It outlasts the WAL that proves it.
	judged map[string]judgedReplay
	names  atomic.Pointer[[]string]
}

type judgedReplay struct {
	position gate.Position
	isAhead  bool
}

func (w *aheadWatch) job() schedule.Job {
	return schedule.Job{
		Name: "find replicas with lost commits", Long: true, While: func() bool { return w.primaryTimeline() != 0 },
		Every: aheadInterval, WaitFirst: true, Run: w.run,
		Stop: func() {
			w.judged = nil
			w.names.Store(nil)
		},
	}
}

func (w *aheadWatch) report(_ context.Context, r *api.Report) {
	if names := w.names.Load(); names != nil {
		r.ReplicasAhead = *names
	}
}

func (w *aheadWatch) run(ctx context.Context) error {
	judged := map[string]judgedReplay{}
	var names []string
	for name, r := range w.n.Peers.RecentReports() {
		p := r.Postgres
		isSuspect := p.NotStreaming || p.Timeline != w.primaryTimeline() || w.judged[name].isAhead
		if p.Role != api.Replica || !isSuspect || p.SystemID != w.n.World().View.SystemID || w.n.InOtherSite(name) {
			continue
		}
		judged[name] = w.judge(ctx, name)
		if judged[name].isAhead {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	w.judged = judged
	w.names.Store(&names)
	return nil
}

func (w *aheadWatch) judge(ctx context.Context, name string) judgedReplay {
	position, err := w.readReplayed(ctx, name)
	if err != nil || position == w.judged[name].position {
		return w.judged[name]
	}
	if position.Timeline < w.n.World().View.TimelineRules().KeepBelow { // the operator has accepted this loss
		return judgedReplay{position: position}
	}
	mismatch := pgdata.FindMismatch(w.n.Config.Postgres.DataDir, uint32(position.Timeline), position.LSN)
	return judgedReplay{position, mismatch == pgdata.EndedEarly}
}

// readReplayed returns the end of a record. The position in a report may be that of received WAL, which can end anywhere.
func (w *aheadWatch) readReplayed(ctx context.Context, name string) (position gate.Position, err error) {
	ctx, cancel := context.WithTimeout(ctx, aheadInterval)
	defer cancel()
	m, err := w.n.Member(name)
	if err != nil {
		return position, err
	}
	conn, err := w.n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return position, err
	}
	defer func() { _ = conn.Close(ctx) }()
	err = conn.QueryRow(ctx, "SELECT min_recovery_end_timeline, pg_last_wal_replay_lsn() - '0/0' FROM pg_control_recovery()").
		Scan(&position.Timeline, &position.LSN)
	return position, err
}
