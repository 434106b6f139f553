package databases

import (
	"context"
	"fmt"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/schedule"
	"pgha/internal/pg/postgres"
)

// A running replica takes each new timeline whose history it fetches as its target, and from then on accepts only descendants of that
// timeline. If the cluster abandons the timeline before the replica has any WAL of it, the replica waits for ever. Patroni sees no
// divergence in the data. Only a restart makes PostgreSQL choose its target again.

// targetFacts is the input of awaitsAbandonedTimeline.
type targetFacts struct {
	isHeld          bool // Patroni would not start the server again, or other work controls it
	hasReplayed     bool // since the last check
	abandoned       int  // a timeline that the server may have taken as its target, or 0
	latest          int  // the target that a restart would give
	primaryTimeline int
	stoppedFor      int // the primary's timeline at the last stop
}

// awaitsAbandonedTimeline reports whether a replica is stuck, and a restart would let it follow the primary.
func awaitsAbandonedTimeline(f targetFacts) bool {
	isStuck := f.abandoned != 0 && !f.hasReplayed
	mayRestartHelp := f.latest == f.primaryTimeline && f.stoppedFor != f.primaryTimeline
	return isStuck && mayRestartHelp && !f.isHeld
}

// abandonedTimelineJob restarts a replica that waits for a timeline which the primary does not have.
func (m *Manager) abandonedTimelineJob() schedule.Job {
	stoppedFor, lastReplayed := 0, uint64(0)
	run := func(ctx context.Context) error {
		abandoned, latest, err := pgdata.FindAbandonedTimeline(m.n.Config.Postgres.DataDir)
		if err != nil {
			return fmt.Errorf("read the timelines in pg_wal: %w", err)
		}
		replayed := m.deps.Watcher.Latest().ReplayedLSN
		f := targetFacts{
			isHeld: m.n.World().View.Paused || m.isHeld(), hasReplayed: replayed != lastReplayed, stoppedFor: stoppedFor,
			abandoned: int(abandoned), latest: int(latest), primaryTimeline: m.otherPrimaryTimeline(),
		}
		lastReplayed = replayed
		if !awaitsAbandonedTimeline(f) {
			return nil
		}
		m.n.Log.Warn("PostgreSQL does not follow the primary's timeline", "abandoned", abandoned, "primary", latest)
		if err := m.restartReplica(ctx, "because it waits for data from a former primary"); err != nil {
			return err
		}
		stoppedFor = f.primaryTimeline
		return nil
	}
	return schedule.Job{Name: "restart a replica that waits for an abandoned timeline", While: m.isOnEarlierTimeline,
		Every: 10 * time.Second, WaitFirst: true, Run: run}
}

// isOnEarlierTimeline reports whether PostgreSQL runs as a replica, and does not receive the primary's timeline yet.
func (m *Manager) isOnEarlierTimeline() bool {
	p := m.deps.Watcher.Latest()
	return p.Kind == postgres.Recovery && p.Timeline < m.otherPrimaryTimeline()
}
