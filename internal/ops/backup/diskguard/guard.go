package diskguard

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/schedule"
	"pgha/internal/ops/backup/archiving"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// watch is what [Guard.Job] remembers between its runs. Its times are monotonic.
type watch struct {
	repoLow, walLow stopwatch
	// listedAt is when the backups were last considered for deletion, and listedLevel the best level of their disk since then.
	listedAt    time.Time
	listedLevel diskuse.Level
	resumeAt    time.Time // of the next attempt to resume archiving
}

// stopwatch measures how long a state has lasted.
type stopwatch struct{ since time.Time }

// observe records whether the state holds now, and returns how long it has held without interruption.
func (s *stopwatch) observe(holds bool) time.Duration {
	if !holds {
		s.since = time.Time{}
		return 0
	}
	s.since = cmp.Or(s.since, time.Now())
	return time.Since(s.since)
}

// Job keeps backups and unarchived WAL from filling this node's disks, and resumes archiving when the pressure has ended. It never waits
// for a backup. It also turns the default backups off if the operator has configured another archiver.
func (g *Guard) Job() schedule.Job {
	var w watch
	return schedule.Job{
		Name: "keep free space for WAL", Every: repository.PollInterval, WaitFirst: true,
		While: func() bool {
			v, _ := g.settings.Get()
			return v.On || g.settings.ConflictsWithArchiver()
		},
		Run: func(ctx context.Context) error {
			v, rev := g.settings.Get()
			switch {
			case g.settings.ConflictsWithArchiver() && g.n.AdmitsWriters():
				g.settings.DisableDefaultBackups(ctx, v, rev)
			case v.On:
				g.guardDisks(ctx, &w, v, rev, func() deletion.Facts { return g.observeDisks(&w, v, g.n.AdmitsWriters()) })
			}
			return nil
		},
		Stop: func() { w = watch{} },
	}
}

// guardDisks takes at most one step to free a disk or to resume archiving. observe measures the disks.
func (g *Guard) guardDisks(ctx context.Context, w *watch, v settings.Stored, rev int64, observe func() deletion.Facts) {
	f := observe()
	level := f.RepoDisk.Level()
	w.listedLevel = min(w.listedLevel, level)
	// WAL may be discarded only by a run that has first offered the backups for deletion. That needs a recent cluster state, without
	// which no backup is deleted. If the quorum returns during this run, the next one considers the backups.
	mayDiscardWAL := !v.Paused && deletion.Decide(f).DiscardWAL && deletion.RequireRecentState(g.n.World()) == nil
	hasWorsened := level > w.listedLevel
	listIsOld := time.Since(w.listedAt) >= repository.RescanInterval
	if level != diskuse.Roomy && (mayDiscardWAL || hasWorsened || listIsOld) {
		if g.deleter.ReclaimSpace(ctx, observe) {
			return
		}
		w.listedAt, w.listedLevel = time.Now(), level
		f = observe()
	}
	d := deletion.Decide(f)
	mayResume := v.Paused && !d.DiscardWAL && hasRoomToResume(f)
	switch {
	case d.GiveUp != nil:
		g.n.GiveUp(ctx, *d.GiveUp)
	case !g.n.AdmitsWriters(): // only the primary suspends and resumes archiving
	case d.DiscardWAL && mayDiscardWAL:
		w.resumeAt = time.Now().Add(repository.RoomDelay)
		g.pauseArchiving(ctx, v, rev, f)
	case mayResume && time.Now().After(w.resumeAt):
		g.TryResumeArchiving(ctx, v, rev)
		w.resumeAt = time.Now().Add(repository.RoomDelay)
	}
}

// observeDisks measures the disks of this node's repository and, on the primary, of its WAL.
func (g *Guard) observeDisks(w *watch, v settings.Stored, admitsWriters bool) (f deletion.Facts) {
	self, dataDir := g.n.Config.Name, g.n.Config.Postgres.DataDir
	// The claims come first: work that ends after the measurement must not leave its files in it without a claim.
	f.RepoScratch, f.WALScratch = g.deleter.ScratchOnRepoDisk(), g.n.ScratchOn(filepath.Join(dataDir, "pg_wal"))
	if v.UsesLocalRepos() {
		if v.RepoNumber(self) > 0 {
			f.RepoDisk.Space = diskuse.MeasureLasting(repository.LocalDir(g.n), dataDir)
		}
		g.repos.TrackRoom(v, f.RepoDisk.Space, admitsWriters)
		f.LastRepo = admitsWriters && !g.repos.LacksRoom(v, self)
	}
	if admitsWriters {
		f.WALDisk.Space = diskuse.MeasureLasting(filepath.Join(dataDir, "pg_wal"), dataDir)
		if r, err := archiving.Backlog(dataDir); err == nil {
			f.Backlog = uint64(r.Waiting) * archiving.SegmentSize(dataDir)
		}
	}
	f.RepoDisk.LowFor = w.repoLow.observe(f.RepoDisk.Level() != diskuse.Roomy)
	// On a large disk that is always this full, the time counts from when WAL began to wait.
	f.WALDisk.LowFor = w.walLow.observe(f.WALDisk.Exceeds(diskuse.LowPercent) && f.Backlog > 0)
	return f
}
