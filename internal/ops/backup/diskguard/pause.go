package diskguard

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/config"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// pauseArchiving suspends archiving. The unarchived WAL is lost.
func (g *Guard) pauseArchiving(ctx context.Context, v settings.Stored, rev int64, f deletion.Facts) {
	cause, end := "unarchived WAL has nearly filled the disk", "the repository is reachable"
	if f.LastRepo && f.RepoDisk.Level() == diskuse.AboutToFill {
		cause, end = "no disk has room for backups", config.FormatBytes(freeToResume(f.RepoDisk.Space))+" are free"
	}
	archived := g.n.World().Backups.With(g.archiver.Report(true), dates.Now(g.n))
	v.Paused = true
	if err := g.settings.Put(ctx, v, rev); err != nil {
		g.n.Log.Warn("unarchived WAL is filling the disk, but archiving cannot be paused", "err", err)
		return
	}
	if published := g.n.World().Backups; published != nil {
		status := *published
		status.Paused = true
		if archived != nil && !archived.To.IsZero() {
			status.Limit = archived.To.Add(time.Second) // the recovery window ends with the last archived WAL
		}
		g.settings.TryPublishStatus(ctx, status)
	}
	g.n.DiskEmergency(api.EventFault, "%s, so WAL is discarded instead of archived: "+
		"later times cannot be restored until the next full backup, which starts when %s", cause, end)
}

// TryResumeArchiving resumes archiving if the repository is usable again.
func (g *Guard) TryResumeArchiving(ctx context.Context, v settings.Stored, rev int64) {
	if !g.isRepoReachable(ctx, v) {
		return
	}
	v.Paused, v.Since = false, dates.Now(g.n).UTC().Truncate(time.Second)
	v.MovedAt = v.Since
	if err := g.settings.Put(ctx, v, rev); err != nil {
		g.n.Log.Warn("the backup repository answers again, but archiving cannot be resumed", "err", err)
		return
	}
	g.n.Event(api.EventFault, g.n.Config.Name, api.ActorPgha,
		"the backup repository is usable again: WAL archiving has resumed, and a full backup follows")
}

// isRepoReachable reports whether the external repository, or at least one local repository, answers.
func (g *Guard) isRepoReachable(ctx context.Context, v settings.Stored) bool {
	if v.UsesLocalRepos() {
		answers := func(name string) bool { return g.repos.NodeState(name).SilentFor < repository.PeerSilenceTimeout }
		return slices.ContainsFunc(v.RepoNodes(), answers)
	}
	_, err := g.repos.Runner(g.n.Paths.BackupConf()).Fingerprint(ctx, repository.External)
	return err == nil
}

// hasRoomToResume reports whether some repository has enough room for archiving to resume.
func hasRoomToResume(f deletion.Facts) bool {
	return !f.LastRepo || f.RepoDisk.Level() == diskuse.Roomy || f.RepoDisk.Free >= freeToResume(f.RepoDisk.Space)
}

// freeToResume returns the free bytes with which archiving resumes. They exceed the reserve, because each suspension costs a full backup.
func freeToResume(disk diskuse.Space) uint64 { return disk.Reserve() * 3 / 2 }
