package pgbackrest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/wal"
)

const (
	// IdleTimeout is how long an archive must be idle before its cluster counts as lost. A live cluster writes a heartbeat
	// every minute and archives it within another, or else marks the archive as alive.
	IdleTimeout = 2 * time.Minute
	// MaxPause is the longest time between two WAL files of an idle primary, with a margin.
	MaxPause = 6 * time.Minute

	idlePollInterval = 5 * time.Second
	arrivalLayout    = "2006-01-02 15:04:05-07"
)

// ErrOtherWriter means that an archive has changed while it was watched.
var ErrOtherWriter = errors.New("a node is still writing to this archive")

// IdleWatch finds out whether a cluster still writes to an archive. Every command that starts a generation uses it.
type IdleWatch struct {
	// First is what the archive held at Since.
	First Archive
	Since time.Time
	List  func(context.Context) (Archive, error)
	// IsOwn, if set, recognizes the files that the caller's own PostgreSQL may still archive.
	IsOwn func(wal.Segment) bool
}

// Wait returns once the archive has been idle for [IdleTimeout]. It fails with [ErrOtherWriter] as soon as a file arrives.
func (w IdleWatch) Wait(ctx context.Context, report func(format string, args ...any)) error {
	for reported := false; ; reported = true {
		last, err := w.List(ctx)
		if err != nil {
			return err
		}
		wait, err := w.decideIdle(last, time.Now(), time.Since(w.Since))
		if err != nil || wait == 0 {
			return err
		}
		if !reported {
			report("waiting %s to check that no node still writes to the archive (last write: %s)",
				wait.Round(time.Second), last.LastWrite().UTC().Format(arrivalLayout))
		}
		if !poll.Sleep(ctx, min(wait, idlePollInterval)) {
			return context.Cause(ctx)
		}
	}
}

// decideIdle fails if a file has arrived between the first and the last listing, which are watched apart. wait is how much longer
// the archive must be watched. Files with a future date neither hide an arrival nor prolong the wait.
func (w IdleWatch) decideIdle(last Archive, now time.Time, watched time.Duration) (wait time.Duration, err error) {
	for file, at := range last.Segments {
		if !w.First.Segments[file].Equal(at) && (w.IsOwn == nil || !w.IsOwn(file)) {
			return 0, fmt.Errorf("%w: the WAL file %s arrived at %s", ErrOtherWriter, file, at.UTC().Format(arrivalLayout))
		}
	}
	if !last.Alive.Equal(w.First.Alive) {
		return 0, fmt.Errorf("%w: an idle primary marked it at %s", ErrOtherWriter, last.Alive.UTC().Format(arrivalLayout))
	}
	idle := max(now.Sub(last.LastWrite()), watched)
	return max(IdleTimeout-idle, 0), nil
}

// LastWrite returns when a primary last wrote to the archive.
func (a Archive) LastWrite() time.Time {
	last := a.Alive
	for _, at := range a.Segments {
		if at.After(last) {
			last = at
		}
	}
	return last
}
