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
)

// swap puts the state that was made in the place of this node's data, which is aside
// afterwards. Nothing runs meanwhile, and it goes on from wherever it was cut off.
func (r *Restores) swap(ctx context.Context, _ node.None) (out Rebuilt, err error) {
	j, err := r.mine(ctx, func(j journey) bool { return j.Phase == phasePlace })
	if err != nil {
		return out, err
	}
	if r.host.DatabaseRuns() {
		return out, fmt.Errorf("PostgreSQL still runs on %s", r.n.Config.Name)
	}
	data, aside := filepath.Clean(r.n.Config.Postgres.DataDir), r.asidePath(j)
	made, former := r.rebuilding().data(), aside
	if j.Undo && !j.FromStore {
		made, former = aside, aside+".former"
		err = hideParts(data, made)
	} else {
		err = keepParts(made, j.ID)
	}
	if err != nil {
		return out, err
	}
	out, err = exchange(data, made, former, j.ID)
	if err != nil {
		return out, err
	}
	if former != aside {
		if err := move(former, aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return out, err
		}
	}
	return out, r.rebuilding().Clear(ctx)
}

// exchange moves data to former, and made to where it was, if that has not been done. Made
// is known by its mark.
func exchange(data, made, former, id string) (Rebuilt, error) {
	if m, there, err := marked(data, id); err != nil || there {
		return m.Rebuilt, err
	}
	m, whole, err := marked(made, id)
	if err != nil {
		return m.Rebuilt, err
	}
	if !whole {
		return m.Rebuilt, fmt.Errorf("the restored data is not in %s: nothing was moved", made)
	}
	if _, err := os.Lstat(former); err == nil { // cut off between the two
		if err := fsx.Remove(data); err != nil && !errors.Is(err, fs.ErrNotExist) { // an empty one, if any
			return m.Rebuilt, fmt.Errorf("make room for the restored data: %w", err)
		}
	} else if err := move(data, former); err != nil {
		return m.Rebuilt, err
	}
	return m.Rebuilt, move(made, data)
}

// move renames a directory durably, and never onto another one.
func move(from, to string) error { return moveWith(fsx.Rename, from, to) }

func moveWith(rename func(from, to string) error, from, to string) error {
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
