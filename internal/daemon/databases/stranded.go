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
	isHeld          bool // Patroni would not start the server again, or other work controls it
	hasDiverged     bool // from a timeline whose history the server has fetched
	timeline        int  // of the local data
	primaryTimeline int  // 0 unless another node is the primary
	stoppedFor      int  // the primary's timeline at the last stop
}

// mayBeStranded reports whether the primary has changed since the data was written. One stop for each primary is usually enough.
// If Patroni could not reach the primary at that time, it has started the server unchecked, and the server then finds the divergence.
func mayBeStranded(f strandedFacts) bool {
	return !f.isHeld && f.timeline < f.primaryTimeline && (f.stoppedFor != f.primaryTimeline || f.hasDiverged)
}

// strandedReplicaJob restarts a replica that waits for WAL from a former primary.
func (m *Manager) strandedReplicaJob() schedule.Job {
	stoppedFor := 0
	run := func(ctx context.Context) error {
		dataDir := m.n.Config.Postgres.DataDir
		history, err := pgdata.ReadTimelines(dataDir, 0)
		if err != nil {
			return fmt.Errorf("read the timeline of the data: %w", err)
		}
		hasDiverged, err := pgdata.HasDiverged(dataDir)
		if err != nil {
			return fmt.Errorf("compare the data with the latest timeline: %w", err)
		}
		f := strandedFacts{
			isHeld: m.n.World().View.Paused || m.isHeld(), hasDiverged: hasDiverged, stoppedFor: stoppedFor,
			timeline: int(history.Newest()), primaryTimeline: m.otherPrimaryTimeline(),
		}
		if !mayBeStranded(f) {
			return nil
		}
		// With enough WAL of its own the server will accept connections, and a stop would only prolong its recovery.
		if lack := pgdata.CheckRecoverable(dataDir); lack != nil && m.isStarting() {
			m.n.Log.Warn("PostgreSQL lacks WAL, and the primary has changed", "why", lack)
			if err := m.restartReplica(ctx, "because it waits for data from a former primary"); err != nil {
				return err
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
