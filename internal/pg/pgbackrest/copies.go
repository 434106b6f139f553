package pgbackrest

import (
	"context"
	"fmt"
	"os"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
)

// FindWrongCopies returns the OIDs of the databases that a restore of the backup gets wrong, because they were copied file by file
// while it ran: see [pgdata.CopySearch]. It reads all WAL of that time. get copies a file of the archive to the path scratch.
func FindWrongCopies(ctx context.Context, b Backup, segmentSize uint64, scratch string, get func(name string) error) ([]uint32, error) {
	defer func() { _ = fsx.Remove(scratch) }() // a leftover is harmless
	open := func(number uint64) (*os.File, error) {
		_ = fsx.Remove(scratch) // the first file has no predecessor
		if err := get(wal.SegmentAt(b.From.Timeline, number, segmentSize).String()); err != nil {
			return nil, err
		}
		return fsx.Open(scratch)
	}
	if b.StopLSN == 0 {
		return nil, fmt.Errorf("the repository does not say where the backup %s ends", b.Label)
	}
	wrong, err := pgdata.FindWrongCopies(ctx, b.From.Number(segmentSize), segmentSize, b.StopLSN, open)
	if err != nil {
		return nil, fmt.Errorf("read the WAL of the backup %s: %w", b.Label, err)
	}
	return wrong, nil
}
