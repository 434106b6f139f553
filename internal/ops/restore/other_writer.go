package restore

import (
	"context"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

// archiveIdleTimeout is how long an archive must be idle before its cluster counts as lost. A live cluster writes a heartbeat
// every minute and archives it within another, or else marks the archive as alive.
const archiveIdleTimeout = 2 * time.Minute

// decideArchiveIdle fails if WAL has arrived between the first and the last listing, which are watched apart. wait is how much longer
// the archive must be watched. Files with a future date neither hide an arrival nor prolong the wait.
func decideArchiveIdle(first, last pgbackrest.Archive, now time.Time, watched time.Duration) (wait time.Duration, err error) {
	for file, at := range last.Segments {
		if !first.Segments[file].Equal(at) {
			return 0, cluster.Errorf(cluster.CodeConflict, "a node is still writing to this archive: the WAL file %s arrived at %s. "+
				"Check pgha status on that node, or power its host off and repeat", file, formatTime(at))
		}
	}
	if !last.Alive.Equal(first.Alive) {
		return 0, cluster.Errorf(cluster.CodeConflict, "a node is still writing to this archive: an idle primary marked it at %s. "+
			"Check pgha status on that node, or power its host off and repeat", formatTime(last.Alive))
	}
	idle := max(now.Sub(lastWrite(last)), watched)
	return max(archiveIdleTimeout-idle, 0), nil
}

// lastWrite returns when a primary last wrote to the archive.
func lastWrite(a pgbackrest.Archive) time.Time {
	if at := newestWAL(a).at; at.After(a.Alive) {
		return at
	}
	return a.Alive
}

// listPresent lists the archive to which a cluster that still runs would write.
func (h FreshHost) listPresent(ctx context.Context, src Source) (pgbackrest.Archive, error) {
	if h.PresentArchive != nil {
		return h.PresentArchive(ctx, src.plan.first().Repo, src.archive)
	}
	return h.Engine.Archive(ctx, src.plan.first().Repo, src.archive)
}

// WaitArchiveIdle waits until it is certain that no node writes to the repository. It fails if new WAL arrives.
func (h FreshHost) WaitArchiveIdle(ctx context.Context, src Source, report func(format string, args ...any)) error {
	for {
		stored, err := h.listPresent(ctx, src)
		if err != nil {
			return ResumableError{asRefusal(err)} // an existing copy is still valid
		}
		wait, err := decideArchiveIdle(src.listed, stored, time.Now(), time.Since(src.listedAt))
		if err != nil || wait == 0 {
			return err
		}
		report("waiting %s to check that no node still writes to the archive (last write: %s)",
			wait.Round(time.Second), formatTime(lastWrite(stored)))
		if !poll.Sleep(ctx, wait) {
			return ResumableError{context.Cause(ctx)}
		}
	}
}
