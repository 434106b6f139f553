package databases

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/pg/postgres"
)

// commitStuckAfter is far above the round trip to a slow standby.
const commitStuckAfter = 10 * time.Second

// cronStoppedAfter leaves the scheduler time to start after a promotion.
const cronStoppedAfter = time.Minute

// health is the last sample of the local server. Its times are those of [postgres.Probe].
type health struct {
	postgres.Health
	at, commitSeenAt   time.Duration
	cronStoppedAt      time.Duration
	inodes, freeInodes uint64
	// explainedWraparound is the result of [wraparound] with its cause, if the server was a primary.
	explainedWraparound api.Conditions
}

// next returns the following sample, and remembers when its waiting commit and its stopped scheduler were first seen.
func (h health) next(sample postgres.Health, at time.Duration) health {
	if sample.WaitingCommit == "" || sample.WaitingCommit != h.WaitingCommit {
		h.commitSeenAt = at
	}
	if !h.CronStopped {
		h.cronStoppedAt = at
	}
	h.Health, h.at = sample, at
	return h
}

// countInodes returns zeros if the file system has no limit or cannot be read.
func countInodes(dir string) (total, free uint64) {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return 0, 0
	}
	return st.Files, st.Ffree
}

func wraparound(h postgres.Health) api.Conditions {
	ids := "transaction"
	if h.MultiXactAge > h.XIDAge {
		ids = "multixact"
	}
	return api.Wraparound(h.OldestDatabase, ids, max(h.XIDAge, h.MultiXactAge))
}

// conditions evaluates the sample. p is the latest probe.
func (h health) conditions(node string, p postgres.Probe) api.Conditions {
	var out api.Conditions
	primary := p.Kind == postgres.Primary
	add := func(code api.Code, blocks bool, remedy, format string, args ...any) {
		c := code.New(fmt.Sprintf(format, args...), remedy)
		c.BlocksWrites = blocks && primary
		out = append(out, c)
	}
	if primary {
		out = wraparound(h.Health)
		copy(out, h.explainedWraparound)
	}
	// Samples have the time of the preceding probe, so two intervals can appear a little short.
	if waited := (h.at - h.commitSeenAt).Round(time.Second); p.SyncWaiting > 0 && waited >= commitStuckAfter {
		cause, remedy := "a synchronous replica", "check the replica and its network: pgha logs postgres, on the replica"
		if p.StandbyNames == "" {
			cause, remedy = "the end of a checkpoint", "wait for it; pgha logs, on "+node+", says why commits are not released earlier"
		}
		add(api.CodeCommitWait, true, remedy, "a commit has waited %d s for %s", waited/time.Second, cause)
	}
	if h.CronStopped && h.at-h.cronStoppedAt >= cronStoppedAfter {
		add(api.CodeCronStopped, false, "pgha switchover, or pgha restart "+node, "the scheduler of pg_cron has stopped, so no job runs")
	}
	for _, c := range api.ConnectionUsage(h.Connections, h.ClientSlots, api.ConnectionsCritical) {
		c.BlocksWrites = primary && h.Connections >= h.ClientSlots
		out = append(out, c)
	}
	if api.HasFewInodes(h.freeInodes, h.inodes) {
		add(api.CodeInodesLow, h.freeInodes == 0, "pgha doctor explain disk-files",
			"the data disk has %d of %d inodes left", h.freeInodes, h.inodes)
	}
	out = append(out, api.ChecksumFailures(h.ChecksumFailures)...)
	if primary && h.LostSlot != "" {
		out = append(out, api.LostSlot(node, h.LostSlot))
	}
	return out
}
