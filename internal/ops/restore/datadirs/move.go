package datadirs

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

// FinalizeLinked gives the restored data's linked directories their final names before the swap. It is idempotent.
func FinalizeLinked(restored, id string) error {
	return moveLinkedDirs(restored, func(p Linked) string {
		if strings.HasPrefix(filepath.Base(p.Path), pendingPrefix) {
			return p.FinalPath(id)
		}
		return p.Path
	})
}

// HideLinked hides the linked directories of data that are nested in the directories of next, the earlier data that replaces
// it. Otherwise they would be copied to every replica.
func HideLinked(data, next string) error {
	earlier, err := ListLinked(next)
	if err != nil {
		return err
	}
	return moveLinkedDirs(data, func(p Linked) string {
		dir, name := filepath.Split(p.Path)
		if !slices.ContainsFunc(earlier, func(e Linked) bool { return e.Path == filepath.Clean(dir) }) {
			return p.Path
		}
		return filepath.Join(dir, HiddenPrefix+strings.TrimPrefix(name, HiddenPrefix))
	})
}

// moveLinkedDirs renames the linked directories and updates their symlinks.
func moveLinkedDirs(data string, to func(Linked) string) error {
	dirs, err := ListLinked(data)
	if err != nil || len(dirs) == 0 {
		return err
	}
	owner, err := fsx.OwnerOf(data)
	if err != nil {
		return err
	}
	for _, p := range dirs {
		path := to(p)
		if path == p.Path {
			continue
		}
		if _, err := os.Lstat(p.Path); err == nil { // else an interrupted attempt moved it
			if err := moveDirWith(owner.Rename, p.Path, path); err != nil {
				return err
			}
		}
		link, next := filepath.Join(data, p.Link), data+".link"
		if err := fsx.Remove(next); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("link a tablespace or WAL directory: %w", err)
		}
		if err := errors.Join(owner.Symlink(path, next), fsx.Rename(next, link), fsx.SyncDir(filepath.Dir(link))); err != nil {
			return fmt.Errorf("link a tablespace or WAL directory: %w", err)
		}
	}
	return nil
}

// Move renames a data directory durably, and fails if the destination exists.
func Move(from, to string) error { return moveDirWith(patroni.MoveDataDir, from, to) }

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
