package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// swap moves this node's data aside and puts the restored data in its place. PostgreSQL must be stopped. It resumes after an interruption.
func (m *Manager) swap(ctx context.Context, _ node.None) (out Result, err error) {
	op, err := m.assignedOperation(ctx, func(op operation) bool { return op.Phase == phaseSwap })
	if err != nil {
		return out, err
	}
	if m.deps.IsDatabaseRunning() {
		return out, fmt.Errorf("PostgreSQL is still running on %s", m.n.Config.Name)
	}
	data, aside := filepath.Clean(m.n.Config.Postgres.DataDir), m.asidePath(op)
	restored, former := m.rebuildWorkspace().dataDir(), aside
	if op.Undo && !op.FromRepo {
		restored, former = aside, aside+".former"
		err = hideLinkedDirs(data, restored)
	} else {
		err = finalizeLinkedDirs(restored, op.ID)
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
		if err := moveDir(former, aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return out, err
		}
	}
	return out, m.rebuildWorkspace().Clear(ctx)
}

// swapDirs moves data to former and restored to data. It is idempotent, because the marker identifies the restored data.
func swapDirs(data, restored, former, id string) (Result, error) {
	if m, swapped, err := readMarker(data, id); err != nil || swapped {
		return m.Result, err
	}
	m, complete, err := readMarker(restored, id)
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
	} else if err := moveDir(data, former); err != nil {
		return m.Result, err
	}
	return m.Result, moveDir(restored, data)
}

// moveDir renames a data directory durably, and fails if the destination exists.
func moveDir(from, to string) error { return moveDirWith(patroni.MoveDataDir, from, to) }

func moveDirWith(rename func(from, to string) error, from, to string) error {
	if _, err := os.Lstat(from); err != nil {
		return fmt.Errorf("move data: %w", err)
	}
	if _, err := os.Lstat(to); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, fmt.Errorf("%s is in the way of %s: move it elsewhere, and repeat", to, from))
	}
	if err := rename(from, to); err != nil {
		return fmt.Errorf("move data: %w", err)
	}
	return errors.Join(fsx.SyncDir(filepath.Dir(from)), fsx.SyncDir(filepath.Dir(to)))
}
