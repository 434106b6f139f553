package pgdata

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"slices"

	"pgha/internal/base/wal"
)

// CopySearch looks in the WAL for databases that PostgreSQL has copied file by file: by CREATE DATABASE with the strategy FILE_COPY,
// the only one of PostgreSQL 14, or by ALTER DATABASE SET TABLESPACE.
//
// The record of such a copy has no data. Its replay deletes the new database, and copies the source's files as they are then.
// That is wrong if these files are ahead of the replay, as they can be after a rewind, a base backup or the crash of a standby.
//
// Another node with the same WAL can continue a search.
type CopySearch struct {
	// Position is the start of the next record to read.
	Position uint64 `json:"position"`
	// Consistent is the position that the files are not ahead of. Later copies replay correctly.
	Consistent uint64 `json:"consistent"`
	// BackupStart, unless it is 0, names the base backup whose end record sets Consistent.
	BackupStart uint64 `json:"backup_start"`
	// Copies has the OIDs of the new databases by that of their source, until the source changes. Wrong then has them, even if they
	// are dropped later. It lacks the further copies that were made from them.
	Copies map[uint32][]uint32 `json:"copies"`
	Wrong  []uint32            `json:"wrong"`
}

// CopiesSince returns a search for all copies from a record on.
func CopiesSince(position uint64) CopySearch {
	return CopySearch{Position: position, Consistent: math.MaxUint64}
}

// HasCopy reports whether the search has met any copy, even one whose source has stayed the same.
func (s *CopySearch) HasCopy() bool { return len(s.Copies) > 0 || len(s.Wrong) > 0 }

// IsComplete reports whether the search has passed all WAL that the files may be ahead of.
func (s *CopySearch) IsComplete() bool { return s.Position >= s.Consistent }

// ReadAll continues the search to the end of a data directory's WAL. PostgreSQL may be running.
// It fails if the WAL ends before the last checkpoint. That suffices, because a copy commits only after a checkpoint of its own.
func (s *CopySearch) ReadAll(ctx context.Context, dir string) error {
	for {
		start := s.Position
		stop := s.readLocal(ctx, dir)
		points, err := readRecoveryPoints(dir)
		switch {
		case err != nil, ctx.Err() != nil:
			return cmp.Or(err, context.Cause(ctx))
		case s.Position > points.checkpoint && s.Position >= points.consistent:
			return nil
		case s.Position == start: // otherwise the checkpoint may be newer than the last read
			return fmt.Errorf("read the WAL at %s: %w", wal.FormatLSN(s.Position), stop)
		}
	}
}

// readLocal returns why it could read no further.
func (s *CopySearch) readLocal(ctx context.Context, dir string) error {
	r, err := openFollowedWAL(dir)
	if err != nil {
		return err
	}
	defer r.close()
	if err := r.seek(s.Position); err != nil {
		return err
	}
	return s.read(ctx, r, math.MaxUint64)
}

func (s *CopySearch) read(ctx context.Context, r *walReader, end uint64) error {
	return r.readUpTo(ctx, end, func() {
		s.add(r.previous, &r.record, r.pageMagic())
		s.Position = r.position
	})
}

func (s *CopySearch) add(position uint64, record *walRecord, magic uint16) {
	if changed, ok := record.changedDatabase(magic); ok && len(s.Copies[changed]) > 0 {
		s.Wrong = append(s.Wrong, s.Copies[changed]...)
		delete(s.Copies, changed)
	}
	if record.is(xlogBackupEnd) && record.backupStart() == s.BackupStart {
		s.Consistent = position
	}
	database, source, ok := record.fileCopy()
	switch {
	case !ok, position >= s.Consistent: // no copy, or one that replays correctly
	case database == source: // a move deletes its source before the WAL says so
		if !slices.Contains(s.Wrong, database) {
			s.Wrong = append(s.Wrong, database)
		}
	case s.Copies == nil:
		s.Copies = map[uint32][]uint32{source: {database}}
	default:
		s.Copies[source] = append(s.Copies[source], database)
	}
}

// FindWrongCopies returns the databases that the recovery of a backup would copy wrongly. The backup's WAL begins in the segment
// first, and ends at the position end. Segments are numbered by their position.
func FindWrongCopies(ctx context.Context, first, size, end uint64, open func(segment uint64) (*os.File, error)) ([]uint32, error) {
	r := &walReader{segmentSize: size, position: first * size, fetch: open}
	defer r.close()
	if err := r.skipToSegment(first); err != nil {
		return nil, err
	}
	search := CopySearch{Consistent: end}
	err := search.read(ctx, r, end)
	return search.Wrong, err
}

// Replay is the WAL that a stopped standby must replay onto files that may be ahead of it.
type Replay struct {
	// Start and Consistent are both 0 if no file is ahead, as after a clean shutdown.
	Start, Consistent uint64
	// BackupStart is as in [CopySearch].
	BackupStart uint64
}

// PendingReplay reads pg_control and any backup_label.
func PendingReplay(dir string) (Replay, error) {
	points, err := readRecoveryPoints(dir)
	switch {
	case err != nil, !points.hasLabel && !points.isInRecovery:
		return Replay{}, err
	case points.backupStart != 0: // only the WAL says where the backup ended
		return Replay{Start: points.redo, Consistent: math.MaxUint64, BackupStart: points.backupStart}, nil
	}
	return Replay{Start: points.redo, Consistent: points.consistent}, nil
}

// Search reads the directory's own WAL as far as recovery could. After a rewind, the rest may be only on the primary.
func (r Replay) Search(ctx context.Context, dir string) (CopySearch, error) {
	search := CopySearch{Position: r.Start, Consistent: r.Consistent, BackupStart: r.BackupStart}
	if r.Start < r.Consistent {
		_ = search.readLocal(ctx, dir) // only an invalid or missing record marks the end of the WAL
	}
	return search, context.Cause(ctx)
}
