package backup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

const (
	// diskFullPercent is the usage of the WAL disk at which unarchived WAL is deleted to keep the database running.
	diskFullPercent = 85
	// diskCriticalPercent is the usage at which no other remedy is retried first.
	diskCriticalPercent = 95
	// diskWarnPercent is the usage at which status starts to estimate the remaining time.
	diskWarnPercent = 70
	// backlogWarnDelay hides short repository outages from that estimate.
	backlogWarnDelay = 2 * time.Minute
	// minBacklogPercent is the smallest backlog, as a share of the disk, that is worth deleting.
	minBacklogPercent = 5
	// maxTimeUntilPause stands for "never".
	maxTimeUntilPause = 365 * 24 * time.Hour
	// repoUnreachableTimeout is the age of the backlog at which the repository counts as unreachable.
	repoUnreachableTimeout = 30 * time.Second
)

// decidePause reports whether to stop retaining WAL for an unreachable repository. A database that stops on a full disk is worse
// than lost WAL; a full backup closes the gap later. backlog is the unarchived WAL in bytes.
func decidePause(backlog, free, total uint64) bool {
	return total > 0 && total-min(free, total) >= total/100*diskFullPercent && backlog >= total/100*minBacklogPercent
}

// decideTimeUntilPause estimates the time until unarchived WAL is deleted, from the backlog's growth so far. It returns 0 if no
// warning is needed.
func decideTimeUntilPause(backlog uint64, age time.Duration, free, total uint64) time.Duration {
	used, full := total-min(free, total), total/100*diskFullPercent
	if backlog == 0 || age < backlogWarnDelay || used < total/100*diskWarnPercent {
		return 0
	}
	seconds := age.Seconds() * float64(full-min(used, full)) / float64(backlog)
	return time.Duration(min(max(seconds, 1), maxTimeUntilPause.Seconds())) * time.Second
}

// timeUntilPause applies decideTimeUntilPause to this node's disk.
func (m *Manager) timeUntilPause(r *api.ArchiveReport) time.Duration {
	if r.Waiting == 0 {
		return 0
	}
	free, total, err := host.DiskFree(filepath.Join(m.n.Config.Postgres.DataDir, "pg_wal"))
	if err != nil {
		return 0 // PostgreSQL has a bigger problem
	}
	return decideTimeUntilPause(uint64(r.Waiting)*segmentSize(m.n.Config.Postgres.DataDir), time.Since(r.Since), free, total)
}

// RunDiskGuard pauses archiving when unarchived WAL fills the disk, and resumes it when the repository is reachable again. It
// never waits for a backup.
func (m *Manager) RunDiskGuard(ctx context.Context, ownsGate func() bool) error {
	var lastAttempt time.Time
	for node.WaitTick(ctx, pollInterval) {
		v, rev := m.settings.get()
		switch {
		case m.conflictsWithArchiver() && ownsGate():
			m.disableDefaultBackups(ctx, v, rev)
		case !v.On || !ownsGate():
		case !v.Paused:
			m.pauseArchivingIfFull(ctx, v, rev)
		case time.Since(lastAttempt) >= rescanInterval:
			lastAttempt = time.Now()
			m.tryResumeArchiving(ctx, v, rev)
		}
	}
	return nil
}

// pauseArchivingIfFull pauses archiving if the disk is nearly full. The unarchived WAL is lost.
func (m *Manager) pauseArchivingIfFull(ctx context.Context, v storedSettings, rev int64) {
	r, err := ArchiveBacklog(m.n.Config.Postgres.DataDir)
	free, total, err2 := host.DiskFree(filepath.Join(m.n.Config.Postgres.DataDir, "pg_wal"))
	if err != nil || err2 != nil {
		return
	}
	reason := fmt.Sprintf("the disk is nearly full, so %d unarchived WAL files are discarded: "+
		"later times cannot be restored until the next full backup, which starts when the repository is reachable", r.Waiting)
	if !decidePause(uint64(r.Waiting)*segmentSize(m.n.Config.Postgres.DataDir), free, total) {
		if !v.usesLocalRepos() || v.repoNumber(m.n.Config.Name) == 0 || m.reclaimSpace(ctx, 1) != actionPauseArchiving {
			return
		}
		reason = "the disk with the database and its backups is nearly full, so WAL is discarded instead of archived. Free up space, " +
			"or use an off-site repository: pgha backup on STORE"
	}
	v.Paused = true
	if err := m.putSettings(ctx, v, rev); err != nil {
		m.n.Log.Warn("unarchived WAL is filling the disk, but archiving cannot be paused", "err", err)
		return
	}
	if w := m.n.World().Backups; w != nil {
		status := *w
		status.Paused = true
		m.tryPublishStatus(ctx, status)
	}
	m.n.Event(api.EventFault, m.n.Config.Name, api.ActorPgha, "%s", reason)
}

// tryResumeArchiving resumes archiving if the repository is usable again.
func (m *Manager) tryResumeArchiving(ctx context.Context, v storedSettings, rev int64) {
	if v.usesLocalRepos() {
		dir := filepath.Join(m.n.Config.Postgres.DataDir, "pg_wal")
		if v.repoNumber(m.n.Config.Name) > 0 {
			dir = localRepoDir(m.n)
			m.reclaimSpace(ctx, 2) // a backup may have become deletable
		}
		if free, total, err := host.DiskFree(dir); err != nil || isDiskLow(free/2, total) { // require a margin, to avoid flapping
			return
		}
	} else if _, err := m.runner(m.n.Paths.BackupConf()).Fingerprint(ctx, externalRepo); err != nil {
		return
	}
	v.Paused, v.Since = false, time.Now().UTC().Truncate(time.Second)
	if err := m.putSettings(ctx, v, rev); err != nil {
		m.n.Log.Warn("the backup repository answers again, but archiving cannot be resumed", "err", err)
		return
	}
	m.n.Event(api.EventFault, m.n.Config.Name, api.ActorPgha,
		"the backup repository answers again: WAL archiving has resumed, and a full backup follows")
}

// RearchiveBeforePromotion queues the WAL that the former primary has not archived, because that node may never return. Errors
// are only logged: the promotion has priority.
func (m *Manager) RearchiveBeforePromotion() {
	v, _ := m.settings.get()
	if !v.On || v.Paused {
		return
	}
	if v.usesLocalRepos() {
		go m.excludeUnreachable(v) // the promotion does not wait
	}
	files, err := Rearchive(m.n.Config.Postgres.DataDir, m.n.Peers.LastArchivedWAL())
	if err != nil {
		m.n.Log.Warn("WAL that the former primary had not archived may be missing in the repository", "err", err)
		return
	}
	m.n.Log.Info("archiving WAL that the former primary may not have archived", "files", len(files))
}

// segmentSize returns a data directory's WAL segment size, which is an initdb option.
func segmentSize(dataDir string) uint64 {
	entries, err := os.ReadDir(filepath.Join(dataDir, "pg_wal"))
	if err != nil {
		return pgbackrest.DefaultSegmentSize
	}
	for _, e := range entries {
		if st, err := e.Info(); err == nil && walFileRE.MatchString(e.Name()) && st.Size() > 0 {
			return uint64(st.Size())
		}
	}
	return pgbackrest.DefaultSegmentSize
}

// ArchiveBacklog returns a primary's archiving progress. It reads archive_status, and so needs neither a connection nor the repository.
func ArchiveBacklog(dataDir string) (*api.ArchiveReport, error) {
	entries, err := os.ReadDir(filepath.Join(dataDir, "pg_wal", "archive_status"))
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	var out api.ArchiveReport
	for _, e := range entries {
		name, done := strings.CutSuffix(e.Name(), ".done")
		if done {
			if walFileRE.MatchString(name) && (out.Last == "" || walSortKey(name) > walSortKey(out.Last)) {
				out.Last = name
			}
			continue
		}
		if !strings.HasSuffix(name, ".ready") {
			continue
		}
		st, err := e.Info()
		if err != nil {
			continue // it has just been archived
		}
		if out.Waiting++; out.Since.IsZero() || st.ModTime().Before(out.Since) {
			out.Since = st.ModTime().UTC()
		}
	}
	return &out, nil
}
