package rescue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// The newest commits are only in pg_wal, which often outlasts the rest of a data directory. A rescue to the latest state replays them
// after the archive. It does not archive the unfinished last file while it can still be cancelled: a node that is then repaired would
// continue that file, and could never archive it.

// ownWAL reads the WAL in this node's data directory for the report.
type ownWAL struct {
	// continued caches how far this WAL continues the repository. It holds while the WAL ends at end and the repository at archived.
	end, archived, continued gate.Position
}

// addTo adds to r where the WAL in dataDir ends, and how far it continues the repository.
// WAL that cannot be read stays unknown, so no rescue counts on it or gives it up unasked.
func (o *ownWAL) addTo(ctx context.Context, r *api.Repository, dataDir string) {
	if info, err := patroni.InspectDataDir(dataDir); err != nil || !hasOwnWAL(info) {
		return
	}
	last, err := pgdata.FindLastWAL(ctx, dataDir)
	if err != nil {
		return
	}
	r.OwnWAL = endOf(last)
	if r.State != api.RepositoryRestorable {
		return
	}
	if o.end != r.OwnWAL || o.archived != r.End() { // read again only after a change: a backlog may have gigabytes
		run, err := pgdata.FindWALAfter(ctx, dataDir, uint32(r.Timeline), r.LSN, last.Timeline)
		*o = ownWAL{continued: endOf(run)}
		if err == nil {
			o.end, o.archived = r.OwnWAL, r.End()
		}
	}
	r.Continued = o.continued
}

// hasOwnWAL is false if the WAL is that of an unfinished copy, rewind or restore. A replay that cannot be repeated has left it intact.
func hasOwnWAL(info patroni.DataDirInfo) bool {
	return info.Unfinished == "" || info.Unfinished == patroni.OperationReplay
}

func endOf(run pgdata.WALRun) gate.Position {
	return gate.Position{Timeline: int(run.Timeline), LSN: run.LSN}
}

// FindRemainingWAL returns the WAL in a data directory that continues a plan, and how far both get.
func FindRemainingWAL(ctx context.Context, plan selection.Plan, dataDir string) (run pgdata.WALRun, reach gate.Position, err error) {
	archived := describeRepository(plan, nil).End()
	info, err := patroni.InspectDataDir(dataDir)
	if err != nil || !hasOwnWAL(info) {
		return run, archived, err
	}
	run, err = pgdata.FindWALAfter(ctx, dataDir, uint32(archived.Timeline), archived.LSN, plan.First().Timeline)
	return run, api.NewestPosition(archived, endOf(run)), err
}

// checkPremises refuses a rescue that would no longer get as far as the usable data that it replaces. All servers have stopped.
func (r Rescue) checkPremises(reach gate.Position, traces PrimaryTraces) error {
	switch {
	case r.MustReach.LSN == 0:
		return nil
	case traces != r.Traces:
		return cluster.Errorf(cluster.CodeConflict, "a node may have accepted commits since the restore began: see pgha status")
	case !reach.Reaches(r.MustReach):
		return cluster.Errorf(cluster.CodeConflict, "the restore would end at %s, but a node has data until %s: see pgha status",
			reach, r.MustReach)
	}
	return nil
}

// ExtendPlan adds to a plan the WAL that only the data directory dir has, and checks the rescue's premises against the present traces.
// w is the workspace of the restore. If the restore overwrites dir, unreadable WAL there is always an error.
// warn gets a failure that does not stop the rescue.
func (r Rescue) ExtendPlan(ctx context.Context, plan selection.Plan, w engine.Workspace, dir string, now PrimaryTraces, overwrites bool,
	warn func(error),
) (selection.Plan, error) {
	run, reach, err := FindRemainingWAL(ctx, plan, dir)
	unreadWALMatters := overwrites || !reach.Reaches(r.Reach) // it would be destroyed, or the operator was promised more
	if err != nil && (unreadWALMatters || ctx.Err() != nil) {
		return plan, fmt.Errorf("the remaining WAL in %s could not be read: repeat the command, or give --to a time: %w", dir, err)
	}
	if err := r.checkPremises(reach, now); err != nil {
		return plan, err
	}
	for i, c := range plan.Candidates {
		plan.Candidates[i].WALEnd = max(c.WALEnd, run.LSN)
	}
	if err := archiveFinishedFiles(ctx, plan, run); err != nil && ctx.Err() == nil {
		warn(err)
	}
	plan.Repository = walSupplier{plan.Repository, run.Files, w}
	return plan, nil
}

// archiveFinishedFiles keeps the archive free of a gap: the restored timeline repeats only the unfinished last file.
// The rescue does not depend on it, and the full backup that follows closes any gap.
func archiveFinishedFiles(ctx context.Context, plan selection.Plan, run pgdata.WALRun) error {
	finished := run.Files
	if len(finished) > 0 && run.LSN%plan.SegmentSize != 0 {
		finished = finished[:len(finished)-1]
	}
	for _, file := range finished {
		if err := plan.Repository.Push(ctx, file); err != nil {
			return fmt.Errorf("archive the remaining WAL file %s: %w", filepath.Base(file), err)
		}
	}
	return nil
}

// walSupplier puts WAL files into each restored backup. PostgreSQL reads them where the archive ends.
type walSupplier struct {
	selection.Repository
	files []string
	owner engine.Workspace
}

// Restore implements [selection.Repository].
func (s walSupplier) Restore(ctx context.Context, o pgbackrest.RestoreOptions, progress pgbackrest.Progress) error {
	if err := s.Repository.Restore(ctx, o, progress); err != nil {
		return err
	}
	target := cmp.Or(o.WALDir, filepath.Join(o.Dir, datadirs.WALDir))
	for _, path := range s.files {
		file, err := fsx.Open(path)
		if err == nil {
			err = fsx.WriteFrom(filepath.Join(target, filepath.Base(path)), file, 0o600, s.owner.UID, s.owner.GID)
			err = errors.Join(err, file.Close())
		}
		if err != nil {
			return fmt.Errorf("copy the remaining WAL: %w", err)
		}
	}
	return nil
}
