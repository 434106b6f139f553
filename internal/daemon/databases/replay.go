package databases

import (
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/pg/postgres"
)

const (
	// replayBlockedAfter applies when PostgreSQL names a cause. Without one, replayStuckAfter allows for a slow machine.
	replayBlockedAfter = 5 * time.Second
	replayStuckAfter   = time.Minute

	walSegmentBytes = 16 << 20
)

// replayStall returns for how long replay has not advanced although WAL is waiting, given that duration at the previous probe.
func replayStall(stalled time.Duration, previous, p postgres.Probe) time.Duration {
	if !samePostmaster(previous, p) || p.ReplayedLSN != previous.ReplayedLSN || previous.ReceivedLSN <= previous.ReplayedLSN {
		return 0
	}
	return stalled + p.At - previous.At
}

// replayCondition reports whether a stall is a fault, and names its cause.
func replayCondition(node string, stalled time.Duration, p postgres.Probe, h postgres.Health) (api.Condition, bool) {
	c := api.CodeReplayStalled.New(fmt.Sprintf("WAL replay has been stalled for %d s", stalled/time.Second), "")
	psql := "pgha psql --node " + node + " -c "
	switch b := h.Blocker; {
	case h.ReplayPaused:
		c.Message += " because it is paused"
		c.Remedy = psql + "'SELECT pg_wal_replay_resume()'"
	case b.PID != 0:
		c.Message += fmt.Sprintf(" by session %d (user %q, database %q, application %q)", b.PID, b.User, b.Database, b.Application)
		c.Remedy = "wait for the session, or end it, which aborts its query or dump; to see it: pgha top --node " + node
	case h.ReplayConflict:
		c.Message += " by a query or an open cursor"
		c.Remedy = "find and end its session: " + psql + "'SELECT pid, xact_start, query FROM pg_stat_activity ORDER BY 2'"
	default:
		// An idle primary may have sent only the first pages of a record, which cannot be replayed yet.
		partial := p.ReceivedLSN%pgdata.WALPageSize == 0 && p.ReceivedLSN-p.ReplayedLSN < walSegmentBytes
		c.Remedy = "check the disk and the startup process: pgha logs postgres, on " + node
		return c, stalled >= replayStuckAfter && p.Streaming && !partial
	}
	return c, stalled >= replayBlockedAfter
}
