package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
)

// finalizeLinkedDirs gives the restored data's linked directories their final names before the swap. It is idempotent.
func finalizeLinkedDirs(restored, id string) error {
	return moveLinkedDirs(restored, func(p linkedDir) string {
		if strings.HasPrefix(filepath.Base(p.path), pendingPrefix) {
			return p.finalPath(id)
		}
		return p.path
	})
}

// hideLinkedDirs hides the linked directories of data that are nested in the directories of next, the earlier data that replaces
// it. Otherwise they would be copied to every replica.
func hideLinkedDirs(data, next string) error {
	earlier, err := listLinkedDirs(next)
	if err != nil {
		return err
	}
	return moveLinkedDirs(data, func(p linkedDir) string {
		dir, name := filepath.Split(p.path)
		if !slices.ContainsFunc(earlier, func(e linkedDir) bool { return e.path == filepath.Clean(dir) }) {
			return p.path
		}
		return filepath.Join(dir, hiddenPrefix+strings.TrimPrefix(name, hiddenPrefix))
	})
}

// moveLinkedDirs renames the linked directories and updates their symlinks.
func moveLinkedDirs(data string, to func(linkedDir) string) error {
	dirs, err := listLinkedDirs(data)
	if err != nil || len(dirs) == 0 {
		return err
	}
	owner, err := fsx.OwnerOf(data)
	if err != nil {
		return err
	}
	for _, p := range dirs {
		path := to(p)
		if path == p.path {
			continue
		}
		if _, err := os.Lstat(p.path); err == nil { // else an interrupted attempt moved it
			if err := moveDirWith(owner.Rename, p.path, path); err != nil {
				return err
			}
		}
		link, next := filepath.Join(data, p.link), data+".link"
		if err := fsx.Remove(next); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("link a tablespace or WAL directory: %w", err)
		}
		if err := errors.Join(owner.Symlink(path, next), fsx.Rename(next, link), fsx.SyncDir(filepath.Dir(link))); err != nil {
			return fmt.Errorf("link a tablespace or WAL directory: %w", err)
		}
	}
	return nil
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
