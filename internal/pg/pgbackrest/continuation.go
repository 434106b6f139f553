package pgbackrest

import (
	"context"
	"crypto/sha1"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
)

// Continuation is the archived WAL that is newer than the end of a data directory's WAL. It is zero if there is none.
type Continuation struct {
	// Timeline is the newest one with WAL, and Until the time at which its last file was archived.
	Timeline uint32
	Until    time.Time
	// Files is the number of files that the data can replay, and Reaches the time of the last one.
	Files   int
	Reaches time.Time
	// Broken means that a gap or an earlier fork keeps the data from reaching Until.
	Broken bool
}

// ContinuationOf compares the archive with WAL that ends at lsn on a timeline. It ignores the timelines above highest.
func (a Archive) ContinuationOf(timeline uint32, lsn uint64, highest uint32, size uint64) Continuation {
	var newest uint32
	for s := range a.Segments {
		if s.Timeline <= highest {
			newest = max(newest, s.Timeline)
		}
	}
	last := a.LastFileStart(newest, size) / size
	archiveEndsEarlier := newest < timeline || (newest == timeline && last < lsn/size)
	if archiveEndsEarlier {
		return Continuation{}
	}
	c := Continuation{Timeline: newest, Until: a.Segments[wal.SegmentAt(newest, last, size)]}
	path := a.PathTo(newest)
	c.Broken = path[timeline] < lsn
	for number := lsn / size; !c.Broken && number <= last; number++ {
		at, found := a.Segments[path.Segment(number, size)]
		if found {
			c.Files++
			c.Reaches = at
		}
		c.Broken = !found
	}
	return c
}

// Segment returns the file that a recovery along the path reads. A timeline's first file begins with a copy of its parent's WAL.
func (p TimelinePath) Segment(number, size uint64) wal.Segment {
	oldest := uint32(math.MaxUint32)
	for timeline, end := range p {
		if end/size > number {
			oldest = min(oldest, timeline)
		}
	}
	return wal.SegmentAt(oldest, number, size)
}

// ReplayCommand returns a restore_command with which existing data replays all WAL of one repository. It does not ask for the
// history files that pg_wal has, because a recovery probes each reserved timeline.
func (r Runner) ReplayCommand(dataDir string, repo int) string {
	get := RestoreCommand(r.Config, dataDir) + " --io-timeout=5 " + repoFlag(repo)
	return "case %f in *.history) test -e pg_wal/%f && exit 1;; esac; " + retryingRestoreCommand(get, "false", restoreRetryDelays)
}

// OpenArchived fetches a WAL file through dir, which PostgreSQL's user must be able to write. Closing the file deletes it.
func (r Runner) OpenArchived(ctx context.Context, repo int, s wal.Segment, dir string) (*os.File, error) {
	path := filepath.Join(dir, fmt.Sprint("archived-", time.Now().UnixNano()))
	defer func() { _ = fsx.Remove(path) }() // it is absent after a failure
	if err := r.Get(ctx, repo, s.String(), path); err != nil {
		return nil, err
	}
	return fsx.Open(path)
}

// Conflicts reports whether an archive has other contents under the name of a WAL file. It refuses such a file for good.
func (r Runner) Conflicts(ctx context.Context, repo int, archive, file string) (bool, error) {
	name := filepath.Base(file)
	stored, err := r.paths(ctx, repo, "archive/"+Stanza+"/"+archive+"/"+name[:min(16, len(name))], "^"+name+"-")
	if err != nil || len(stored) == 0 {
		return false, err
	}
	f, err := fsx.Open(file)
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }() // it was only read
	sum := sha1.New()                // pgBackRest puts this checksum into the name
	if _, err := io.Copy(sum, f); err != nil {
		return false, fmt.Errorf("read %s: %w", file, err)
	}
	return !strings.Contains(stored[0], fmt.Sprintf("-%x", sum.Sum(nil))), nil
}
