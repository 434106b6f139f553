package databases

import (
	"context"
	"fmt"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/schedule"
	"pgha/internal/pg/postgres"
)

// A rewound node accepts no connection until it has fetched the last WAL of the rewind from the primary. If another primary takes over
// in that moment and lacks this WAL, the node waits for ever: Patroni checks a stopped server for divergence, but not a starting one.

// strandedFacts is the input of mayBeStranded.
type strandedFacts struct {
	isStarting      bool // the server accepts no connection yet
	isHeld          bool // Patroni would not start it again, or other work controls it
	timeline        int  // of the local data
	primaryTimeline int  // 0 unless another node is the primary
	stoppedFor      int  // the primary's timeline at the last stop
}

// mayBeStranded reports whether the primary has changed since the data was written. A second stop for the same primary would not help.
func mayBeStranded(f strandedFacts) bool {
	return f.isStarting && !f.isHeld && f.timeline < f.primaryTimeline && f.stoppedFor != f.primaryTimeline
}

// strandedReplicaJob stops a replica that waits for WAL from a former primary.
func (m *Manager) strandedReplicaJob() schedule.Job {
	stoppedFor := 0
	run := func(ctx context.Context) error {
		dataDir := m.n.Config.Postgres.DataDir
		history, err := pgdata.ReadTimelines(dataDir, 0)
		if err != nil {
			return fmt.Errorf("read the timeline of the data: %w", err)
		}
		f := strandedFacts{
			isStarting: m.isStarting(), isHeld: m.n.World().View.Paused || m.isHeld(),
			timeline: int(history.Newest()), primaryTimeline: m.otherPrimaryTimeline(), stoppedFor: stoppedFor,
		}
		if !mayBeStranded(f) {
			return nil
		}
		// With enough WAL of its own the server will accept connections, and a stop would only prolong its recovery.
		if lack := pgdata.CheckRecoverable(dataDir); lack != nil && m.isStarting() {
			m.n.Log.Warn("restarting PostgreSQL, because it waits for WAL and the primary has changed", "why", lack)
			if err := m.deps.Programs.ShutDownPostgres(ctx); err != nil {
				return fmt.Errorf("stop PostgreSQL: %w", err)
			}
			stoppedFor = f.primaryTimeline
		}
		return nil
	}
	return schedule.Job{Name: "restart a replica that waits for a former primary", While: m.isStarting, Every: 15 * time.Second,
		WaitFirst: true, Run: run}
}

func (m *Manager) isStarting() bool {
	p := m.deps.Watcher.Latest()
	return p.Kind == postgres.Starting && !p.Stopping
}

// otherPrimaryTimeline returns 0 unless another node is the primary.
func (m *Manager) otherPrimaryTimeline() int {
	v := m.n.World().View
	if v.Leader == m.n.Config.Name {
		return 0
	}
	primary, _ := v.Member(v.Leader)
	return primary.Timeline
}
