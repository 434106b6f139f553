package freshhost

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
)

// Source describes a restorable state in a repository.
type Source struct {
	To        string // the formatted time, or "latest"
	Backup    string // label of the base backup
	BackupEnd time.Time
	Size      int64  // of the database, in bytes
	Major     int    // PostgreSQL version
	Warning   string // set if the backup is suspect
	// ExpiresNext is set if a running cluster would delete this backup before any other.
	ExpiresNext bool

	plan selection.Plan
	// archive receives the WAL of a cluster that still runs, and last is its newest file.
	archive string
	last    selection.LastWAL
	// listed is what that archive held at listedAt.
	listed   pgbackrest.Archive
	listedAt time.Time
}

// LastArchived returns when the last WAL reached the repository. Later commits are lost.
func (s Source) LastArchived() time.Time { return s.last.At }

// FindSource plans a recovery to a time, or to the latest state if to is "". It has no side effects.
func (h FreshHost) FindSource(ctx context.Context, to string) (src Source, err error) {
	t, err := target.Parse(cmp.Or(to, target.LatestKeyword), time.Now(), time.Local)
	if err != nil {
		return src, err
	}
	info, err := h.Repository.Info(ctx)
	if err != nil {
		return src, message.AsRefusal(err)
	}
	hasUnreadableRepo := slices.ContainsFunc(info.Repos, func(r pgbackrest.RepoInfo) bool { return r.Problem != nil })
	if len(info.Backups) == 0 && !hasUnreadableRepo {
		return src, cluster.Errorf(cluster.CodeConflict, "there is no backup in the repository, and nothing to restore")
	}
	plan, err := selection.Selector{SegmentSize: h.SegmentSize, Forks: h.forks, Evidence: h.evidence}.Plan(ctx, h.Repository, t)
	if err != nil {
		return src, message.AsRefusal(err)
	}
	backup := plan.First()
	src = Source{
		To: t.String(), Backup: backup.Label, BackupEnd: backup.Stop, Size: backup.Size, Major: selection.MajorOf(backup.Backup),
		plan: plan, archive: backup.Archive, last: plan.Last, Warning: backup.DamageWarning(t.At),
	}
	src.ExpiresNext = decideExpiresNext(backup.Backup, info.Backups)
	if n := len(info.Backups); n > 0 && info.Backups[n-1].Archive != src.archive { // the cluster has since moved to a later major version
		src.archive = info.Backups[n-1].Archive
		stored, err := h.Repository.Archive(ctx, backup.Repo, src.archive)
		if err != nil {
			return src, message.AsRefusal(err)
		}
		src.last = selection.NewestWAL(stored)
	}
	if src.plan.AbandonedHint != "" {
		src.To = message.Time(src.last.At) + ", when the last WAL reached the repository. " + src.plan.AbandonedHint
	}
	src.listed, err = h.listPresent(ctx, src)
	if err != nil {
		return src, message.AsRefusal(err)
	}
	src.listedAt = time.Now()
	return src, nil
}

// decideExpiresNext reports whether b is or needs the oldest of several full backups. The two newest never expire, but another one can
// end during a restore.
func decideExpiresNext(b pgbackrest.Backup, all []pgbackrest.Backup) bool {
	fulls := slices.DeleteFunc(slices.Clone(all), func(other pgbackrest.Backup) bool { return !other.Full })
	return len(fulls) > 1 && strings.HasPrefix(b.Label, fulls[0].Label)
}

// explainExpiry adds the cause to the failure of a restore whose backup is gone.
func (h FreshHost) explainExpiry(ctx context.Context, src Source, failure error) error {
	info, err := h.Repository.Info(ctx)
	isListed := slices.ContainsFunc(info.Backups, func(b pgbackrest.Backup) bool { return b.Label == src.Backup })
	if err != nil || len(info.Backups) == 0 || isListed {
		return failure
	}
	return cluster.Errorf(cluster.CodeConflict, "the backup %s was deleted during the restore, as happens when it expires: "+
		"repeat the command with a time from %s on", src.Backup, message.Time(selection.RestorableFrom(info.Backups[0])))
}
