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

// watch is the state of [Guard.Job]. Its times are monotonic.
type watch struct {
	repoLow, walLow stopwatch
	listedAt        time.Time // when the backups were last considered for deletion
	listedLevel     diskuse.Level
	resumeAt        time.Time // of the next attempt
}

// stopwatch measures how long a state has lasted.
type stopwatch struct{ since time.Time }

func (s *stopwatch) observe(holds bool) time.Duration {
	if !holds {
		s.since = time.Time{}
		return 0
	}
	s.since = cmp.Or(s.since, time.Now())
	return time.Since(s.since)
}

// Job keeps backups and unarchived WAL from filling this node's disks, and resumes archiving when the pressure has ended. It
// never waits for a backup.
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
				g.guardDisks(ctx, &w, v, rev)
			}
			return nil
		},
		Stop: func() { w = watch{} },
	}
}

func (g *Guard) guardDisks(ctx context.Context, w *watch, v settings.Stored, rev int64) {
	f := g.observeDisks(w, v, g.n.AdmitsWriters())
	level := f.RepoDisk.Level()
	w.listedLevel = min(w.listedLevel, level)
	// Without a recent state no backup is deleted. If the quorum then returns, WAL must not be discarded in their place.
	isLastChance := !v.Paused && deletion.Decide(f).DiscardWAL && deletion.RequireRecentState(g.n.World()) == nil
	if level != diskuse.Roomy && (isLastChance || level > w.listedLevel || time.Since(w.listedAt) >= repository.RescanInterval) {
		if g.deleter.ReclaimSpace(ctx, func() deletion.Facts { return g.observeDisks(w, v, g.n.AdmitsWriters()) }) {
			return
		}
		w.listedAt, w.listedLevel = time.Now(), level
		f = g.observeDisks(w, v, g.n.AdmitsWriters())
	}
	switch d := deletion.Decide(f); {
	case d.GiveUp != nil:
		g.n.GiveUp(ctx, *d.GiveUp)
	case !g.n.AdmitsWriters():
	case d.DiscardWAL && !v.Paused && !isLastChance: // the backups have not been considered yet
	case d.DiscardWAL && !v.Paused:
		w.resumeAt = time.Now().Add(repository.RoomDelay)
		g.pauseArchiving(ctx, v, rev, f)
	case !d.DiscardWAL && v.Paused && hasRoomToResume(f) && time.Now().After(w.resumeAt):
		g.TryResumeArchiving(ctx, v, rev)
		w.resumeAt = time.Now().Add(repository.RoomDelay)
	}
}

// hasRoomToResume requires a margin above the reserve, because each suspension costs a full backup.
func hasRoomToResume(f deletion.Facts) bool {
	return !f.LastRepo || f.RepoDisk.Level() == diskuse.Roomy || f.RepoDisk.Free >= f.RepoDisk.Reserve()*3/2
}

// observeDisks measures the disks of this node's repository and, on the primary, of its WAL.
func (g *Guard) observeDisks(w *watch, v settings.Stored, admitsWriters bool) (f deletion.Facts) {
	self, dataDir := g.n.Config.Name, g.n.Config.Postgres.DataDir
	// The claims come first: work that ends after the measurement must not leave its files in it without a claim.
	f.RepoScratch, f.WalScratch = g.deleter.ScratchOnRepoDisk(), g.n.ScratchOn(filepath.Join(dataDir, "pg_wal"))
	if v.UsesLocalRepos() {
		if v.RepoNumber(self) > 0 {
			f.RepoDisk.Space = diskuse.MeasureLasting(repository.LocalDir(g.n), dataDir)
		}
		g.repos.TrackRoom(v, f.RepoDisk.Space, admitsWriters)
		f.LastRepo = admitsWriters && !g.repos.LacksRoom(v, self)
	}
	if admitsWriters {
		f.WalDisk.Space = diskuse.MeasureLasting(filepath.Join(dataDir, "pg_wal"), dataDir)
		if r, err := archiving.Backlog(dataDir); err == nil {
			f.Backlog = uint64(r.Waiting) * archiving.SegmentSize(dataDir)
		}
	}
	f.RepoDisk.LowFor = w.repoLow.observe(f.RepoDisk.Level() != diskuse.Roomy)
	// On a large disk that is always this full, the time counts from when WAL began to wait.
	f.WalDisk.LowFor = w.walLow.observe(f.WalDisk.Exceeds(diskuse.LowPercent) && f.Backlog > 0)
	return f
}
