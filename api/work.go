package api

import (
	"fmt"
	"time"

	"pgha/internal/pg/pgprogress"
)

const (
	// longWork is how long PostgreSQL works before status mentions it.
	longWork = 10 * time.Second
	// stuckWork is how long such work may rest before status no longer advises waiting for it.
	stuckWork = time.Minute
)

// IsWorking reports whether the member's PostgreSQL has been busy with this kind of work for a while, and still advances.
func (m MemberStatus) IsWorking(kind pgprogress.Kind) bool {
	return m.Work.Kind == kind && m.Work.Elapsed-m.Work.Idle >= longWork && m.Work.Idle < stuckWork
}

// DescribeWork returns the member's long work with its progress, or "".
func (m MemberStatus) DescribeWork() string {
	work := m.Work
	activity := map[pgprogress.Kind]string{
		pgprogress.Checkpoint: "writing a checkpoint", pgprogress.Recovery: "replaying WAL", pgprogress.Shutdown: "shutting down",
		pgprogress.Transfer: "receiving files from the primary",
	}[work.Kind]
	if activity == "" || !m.IsWorking(work.Kind) && work.Idle < stuckWork {
		return ""
	}
	progress := LagText(int64(work.Written)) + " written"
	if work.WALLeft > 0 {
		progress = "at most " + LagText(int64(work.WALLeft)) + " of its local WAL left, " + progress
	}
	if work.Idle >= longWork {
		progress += ", no progress for " + Age(work.Idle)
	}
	return fmt.Sprintf("PostgreSQL on %s has been %s for %s (%s)", m.Name, activity, Age(work.Elapsed), progress)
}
