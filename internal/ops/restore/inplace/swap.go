package inplace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/node"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
)

// swap serves [SwapTask]. It moves this node's data aside and puts the restored data in its place. PostgreSQL must be stopped.
// It resumes after an interruption.
func (r *replacer) swap(ctx context.Context, _ node.None) (out engine.Result, err error) {
	op, err := r.assignedOperation(ctx, func(op operation) bool { return op.Phase == phaseSwap })
	if err != nil {
		return out, err
	}
	if r.postgres.IsDatabaseRunning() {
		return out, fmt.Errorf("PostgreSQL is still running on %s", r.n.Config.Name)
	}
	data, aside := filepath.Clean(r.n.Config.Postgres.DataDir), asidePath(r.n, op)
	restored, former := rebuildWorkspace(r.n, r.disk).DataDir(), aside
	if op.resumesFormerData() {
		// The two directories exchange their names, which needs a third one.
		restored, former = aside, aside+".former"
		err = datadirs.HideLinked(data, restored)
	} else {
		err = datadirs.FinalizeLinked(restored, op.ID)
	}
	if err != nil {
		return out, err
	}
	out, err = swapDirs(data, restored, former, op.ID)
	if err != nil {
		return out, err
	}
	if op.WasEmpty {
		_ = fsx.Remove(former) // removes only an empty directory
	}
	if former != aside {
		if err := datadirs.Move(former, aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return out, err
		}
	}
	return out, rebuildWorkspace(r.n, r.disk).Clear(ctx)
}

// swapDirs moves data to former and restored to data. It is idempotent, because the marker identifies the restored data.
func swapDirs(data, restored, former, id string) (engine.Result, error) {
	if m, swapped, err := engine.ReadMarker(data, id); err != nil || swapped {
		return m.Result, err
	}
	m, complete, err := engine.ReadMarker(restored, id)
	if err != nil {
		return m.Result, err
	}
	if !complete {
		return m.Result, fmt.Errorf("the restored data is not in %s: nothing was moved", restored)
	}
	if _, err := os.Lstat(former); err == nil { // interrupted between the two moves
		if err := fsx.Remove(data); err != nil && !errors.Is(err, fs.ErrNotExist) { // removes only an empty directory
			return m.Result, fmt.Errorf("remove the empty data directory: %w", err)
		}
	} else if err := datadirs.Move(data, former); err != nil {
		return m.Result, err
	}
	return m.Result, datadirs.Move(restored, data)
}
