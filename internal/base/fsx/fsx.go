// Package fsx writes files atomically: a crash or power loss leaves either the old or the new content.
//
// It also lets root work below directories of other users: a path through another user's symbolic link must end in a directory
// which that user owns. So pg_wal may lead to another disk, but not to root's keys. Use these functions instead of package os
// wherever another user owns a directory on the path. UpdateJSON is for root's files only.
package fsx

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// KeepOwner as a uid or gid leaves that ID unchanged.
const KeepOwner = -1

// WriteFile replaces path atomically: it writes a temporary file in the same
// directory, sets mode and owner before the content can be read, syncs it,
// renames it over path and syncs the directory. uid and gid may be Keep.
func WriteFile(path string, data []byte, mode fs.FileMode, uid, gid int) error {
	return WriteFrom(path, bytes.NewReader(data), mode, uid, gid)
}

// WriteIfChanged is like WriteFile but skips identical content, and then succeeds even on a full disk.
func WriteIfChanged(path string, data []byte, mode fs.FileMode, uid, gid int) error {
	if current, err := ReadFile(path); err == nil && bytes.Equal(current, data) {
		return nil
	}
	return WriteFile(path, data, mode, uid, gid)
}

// WriteFrom is like WriteFile but streams from r. A read error, such as a failed validation, leaves path unchanged.
func WriteFrom(path string, r io.Reader, mode fs.FileMode, uid, gid int) error {
	return byRoot.WriteFrom(path, r, mode, uid, gid)
}

// WriteFrom replaces a file in one of the user's directories atomically.
func (c ChosenBy) WriteFrom(path string, r io.Reader, mode fs.FileMode, uid, gid int) (err error) {
	dir, err := c.OpenRoot(filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("create temporary file for %s: %w", path, err)
	}
	defer func() { _ = dir.Close() }()
	temporary := "." + filepath.Base(path) + ".tmp-" + rand.Text()[:10]
	f, err := dir.OpenFile(temporary, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("create temporary file for %s: %w", path, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close(), dir.Remove(temporary))
		}
	}()
	if uid != KeepOwner || gid != KeepOwner {
		if err = f.Chown(uid, gid); err != nil {
			return fmt.Errorf("set owner of %s: %w", path, err)
		}
	}
	if err = f.Chmod(mode); err != nil {
		return fmt.Errorf("set mode of %s: %w", path, err)
	}
	if _, err = io.Copy(f, r); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err = f.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", path, err)
	}
	if err = dir.Rename(temporary, filepath.Base(path)); err != nil {
		return fmt.Errorf("replace %s: %w", path, err)
	}
	// The file is in place: from here on nothing must be removed.
	if cerr := f.Close(); cerr != nil {
		return fmt.Errorf("close %s: %w", path, cerr)
	}
	return SyncDir(filepath.Dir(path))
}

// WriteJSON writes v as indented JSON with WriteFile, owned by this process.
func WriteJSON(path string, v any, mode fs.FileMode) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	return WriteFile(path, append(data, '\n'), mode, KeepOwner, KeepOwner)
}

// ReadJSON decodes the file at path into v. A missing file gives an error that
// satisfies errors.Is(err, fs.ErrNotExist).
func ReadJSON(path string, v any) error {
	data, err := ReadFile(path)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("decode %s: %w", path, err)
	}
	return nil
}

// SyncDir makes a rename or a removal inside dir durable.
func SyncDir(dir string) error {
	d, err := OpenDir(dir)
	if err != nil {
		return fmt.Errorf("open directory %s: %w", dir, err)
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return nil
}

// SameJSON reports whether two values have the same JSON encoding.
func SameJSON(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}
