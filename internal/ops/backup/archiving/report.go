package archiving

import (
	"path/filepath"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/host"
	"pgha/internal/ops/backup/settings"
)

const (
	// diskWarnPercent is the disk usage at which status starts to estimate the time until archiving is suspended.
	diskWarnPercent = 70
	// backlogWarnDelay hides short repository outages from that estimate.
	backlogWarnDelay = 2 * time.Minute
	// maxTimeUntilPause stands for "never".
	maxTimeUntilPause = 365 * 24 * time.Hour
)

// Report returns the primary's archiving progress, or nil on a replica or while backups are off.
func (a *Archiver) Report(primary bool) *api.ArchiveReport {
	if v, _ := a.settings.Get(); !v.On || !primary {
		return nil
	}
	r, err := Backlog(a.n.Config.Postgres.DataDir)
	if err != nil {
		return nil // no data directory at the moment
	}
	r.Lasts = a.timeUntilPause(r)
	return r
}

// decideTimeUntilPause estimates the time until archiving is suspended and unarchived WAL is deleted, from a backlog that has grown to
// this many bytes within age. It returns 0 if no warning is needed.
func decideTimeUntilPause(backlog uint64, age time.Duration, free, total uint64) time.Duration {
	used, pausesAt := total-min(free, total), total/100*diskuse.LowPercent
	hasLastingBacklog := backlog > 0 && age >= backlogWarnDelay
	if !hasLastingBacklog || used < total/100*diskWarnPercent {
		return 0
	}
	left := pausesAt - min(used, pausesAt)
	minBacklog := total / 100 * settings.MinBacklogPercent // a smaller one stays, however full the disk is
	left = max(left, min(minBacklog-min(backlog, minBacklog), free))
	seconds := age.Seconds() * float64(left) / float64(backlog)
	return time.Duration(min(max(seconds, 1), maxTimeUntilPause.Seconds())) * time.Second
}

// timeUntilPause applies decideTimeUntilPause to this node's disk.
func (a *Archiver) timeUntilPause(r *api.ArchiveReport) time.Duration {
	if r.Waiting == 0 {
		return 0
	}
	free, total, err := host.DiskFree(filepath.Join(a.n.Config.Postgres.DataDir, "pg_wal"))
	if err != nil {
		return 0 // PostgreSQL has a bigger problem
	}
	return decideTimeUntilPause(uint64(r.Waiting)*SegmentSize(a.n.Config.Postgres.DataDir), time.Since(r.Since), free, total)
}
