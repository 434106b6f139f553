package localrepo

import (
	"time"

	"pgha/api"
)

// archiveStallTimeout exceeds PostgreSQL's pause after three failed archive attempts.
const archiveStallTimeout = 2 * time.Minute

// archiveStall detects that the primary's archiver makes no progress.
type archiveStall struct {
	lastArchived string    // WAL file
	lastProgress time.Time // when lastArchived changed or the backlog was empty; zero restarts the measurement
}

// isStalled reports whether a backlog has made no progress for archiveStallTimeout. report is nil if the backlog is unreadable.
func (s *archiveStall) isStalled(report *api.ArchiveReport, now time.Time) bool {
	isStuck := report != nil && report.Waiting > 0 && report.Last == s.lastArchived
	if !isStuck || s.lastProgress.IsZero() {
		s.lastProgress = now
	}
	if report != nil {
		s.lastArchived = report.Last
	}
	return now.Sub(s.lastProgress) >= archiveStallTimeout
}
