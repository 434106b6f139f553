package selection

import (
	"slices"

	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
)

// UnarchivedError is the refusal of a position whose WAL file is not in the repository.
type UnarchivedError struct {
	error
	File wal.Segment
}

// Unwrap returns the refusal for the operator.
func (u UnarchivedError) Unwrap() error { return u.error }

// backupsFor returns the backups that reach a position, newest first.
func (a *archive) backupsFor(p target.Position, size uint64) ([]pgbackrest.Backup, error) {
	_, known := a.Forks[p.Timeline]
	if known || a.LastFileStart(p.Timeline, size) > 0 {
		_, known = a.filesOn(p.Timeline, size)[p.LSN/size]
	}
	if !known {
		refusal := cluster.Errorf(cluster.CodeBadRequest, "the repository has no WAL at %s: check the LSN and the timeline", p)
		return nil, UnarchivedError{refusal, wal.SegmentAt(p.Timeline, p.LSN/size, size)}
	}
	open := *a
	open.closed = false // the position is not beyond the end
	cov, err := open.coverageOf(p.Timeline, size, "")
	if err != nil {
		return nil, err
	}
	return decideBackupsBefore(p, cov, size)
}

// decideBackupsBefore is [decideBaseBackups] for a position.
func decideBackupsBefore(p target.Position, cov coverage, size uint64) ([]pgbackrest.Backup, error) {
	usable := slices.DeleteFunc(slices.Clone(cov.backups), func(b pgbackrest.Backup) bool { return b.StopLSN > p.LSN })
	if len(usable) == 0 {
		p.LSN = cov.backups[0].StopLSN
		return nil, cluster.Errorf(cluster.CodeBadRequest, "the oldest position is %s: there is no earlier backup", p)
	}
	gaps := slices.DeleteFunc(slices.Clone(cov.gaps), func(g pgbackrest.Gap) bool { return g.First.Number(size) > p.LSN/size })
	return decideBaseBackups(target.Target{}, coverage{usable, gaps})
}
