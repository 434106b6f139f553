package archiving

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/schedule"
)

// Nodes can have different versions of a segment of an ended timeline. pgBackRest refuses a second version, and PostgreSQL then archives
// nothing more. There are two causes:
//
//   - The timeline ends in the middle of a segment, the fork segment, and the rest of that file differs. No restore needs the file,
//     because the next timeline begins with a copy of it.
//   - A replica lost its connection while it received the padding of a segment. It has all records, but the file ends with the pages of an
//     older segment. PostgreSQL gives this file no mark, and so archives it only when a checkpoint wants to delete it.

// archiverDelay is the time that the archiver gets for a segment of an ended timeline.
const archiverDelay = 5 * time.Second

// EndedTimelinesDeps holds the dependencies of [Archiver.EndedTimelinesJob].
type EndedTimelinesDeps struct {
	OpenCopies CopyOpener
	// User returns the PostgreSQL user.
	User func() *syscall.Credential
	// ReloadPostgres wakes the archiver, which sleeps for a minute when it is idle or has failed three times.
	ReloadPostgres func(context.Context) error
}

// EndedTimelinesJob keeps the segments of ended timelines from blocking the primary's archiver, and from missing in the archive.
func (a *Archiver) EndedTimelinesJob(deps EndedTimelinesDeps) schedule.Job {
	return schedule.Job{
		Name: "archive the WAL of ended timelines", Every: 2 * archiverDelay, WaitFirst: true,
		While: func() bool {
			v, _ := a.settings.Get()
			return v.On && a.n.AdmitsWriters()
		},
		Run: func(ctx context.Context) error {
			dataDir := a.n.Config.Postgres.DataDir
			listing, err := listWAL(dataDir)
			if err != nil {
				return err
			}
			queued, queueErr := queueUnmarkedSegments(dataDir, listing, deps.User())
			if len(queued) > 0 {
				a.n.Log.Info("archiving WAL of an ended timeline that PostgreSQL has not queued", "files", queued)
				// The listing lacks these files, which may be the oldest now.
				return errors.Join(queueErr, deps.ReloadPostgres(ctx))
			}
			applied, unblockErr := a.unblockOldestFile(ctx, listing, deps)
			if applied == leaveFile {
				return errors.Join(unblockErr, queueErr)
			}
			return errors.Join(unblockErr, queueErr, deps.ReloadPostgres(ctx))
		},
	}
}

// unblockOldestFile applies the remedy for the oldest waiting file, and returns it. It never skips a later file, because [Backlog] takes
// everything before the newest mark for archived.
func (a *Archiver) unblockOldestFile(ctx context.Context, listing walListing, deps EndedTimelinesDeps) (remedy, error) {
	waiting := trimSuffix(listing.marks, ".ready")
	if len(waiting) == 0 {
		return leaveFile, nil
	}
	oldest := waiting[0]
	// A mark from the future is left by a step of the clock.
	mark, err := os.Lstat(filepath.Join(listing.statusDir, oldest+".ready"))
	if err == nil && time.Since(mark.ModTime()).Abs() < archiverDelay {
		return leaveFile, nil
	}
	found, err := findRemedy(ctx, a.n.Config.Postgres.DataDir, oldest, deps.OpenCopies, func(archived *os.File) error {
		a.n.Log.Info("archiving a repository's version of a WAL segment, which has the same records", "file", oldest)
		postgres := deps.User()
		return fsx.WriteFrom(filepath.Join(listing.walDir, oldest), archived, 0o600, int(postgres.Uid), int(postgres.Gid))
	})
	if err != nil || found != skipFile {
		return found, err
	}
	a.n.Log.Info("not archiving a WAL segment of an ended timeline, because another file has its content", "file", oldest)
	return found, markArchived(listing.statusDir, oldest)
}

func markArchived(status, name string) error {
	dir, err := fsx.OpenRoot(status)
	if err != nil {
		return fmt.Errorf("list unarchived WAL: %w", err)
	}
	defer func() { _ = dir.Close() }()
	switch err := dir.Rename(name+".ready", name+".done"); {
	case errors.Is(err, fs.ErrNotExist): // it has just been archived
		return nil
	case err != nil:
		return fmt.Errorf("take a WAL file out of the queue for archiving: %w", err)
	}
	return fsx.SyncDir(status)
}
