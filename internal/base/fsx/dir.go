package fsx

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// OpenDir opens a directory.
func OpenDir(path string) (*os.File, error) { return byRoot.open(path, unix.O_DIRECTORY) }

// OpenRoot opens a directory for operations that must stay below it.
func OpenRoot(path string) (*os.Root, error) { return byRoot.OpenRoot(path) }

// OpenRoot opens one of the user's directories for operations that must stay below it.
func (c ChosenBy) OpenRoot(path string) (*os.Root, error) {
	checked, err := c.open(path, unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	defer func() { _ = checked.Close() }()
	want, err := checked.Stat()
	if err != nil {
		return nil, err
	}
	// An os.Root cannot be made from a descriptor. With the slash, only a directory opens.
	root, err := os.OpenRoot(path + "/")
	if err != nil {
		return nil, err
	}
	got, err := root.Stat(".")
	if err == nil && !os.SameFile(got, want) {
		err = fmt.Errorf("%s was replaced while it was being opened: try again", path)
	}
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return root, nil
}

// OwnerOf returns the owner of a directory. That user controls the targets of the links in it.
func OwnerOf(path string) (ChosenBy, error) {
	dir, err := OpenDir(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = dir.Close() }()
	var st unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &st); err != nil {
		return 0, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return ChosenBy(st.Uid), nil
}

// NewDir creates a directory that must not exist yet.
func NewDir(path string, mode fs.FileMode, uid, gid int) error {
	return byRoot.NewDir(path, mode, uid, gid)
}

// NewDir creates a directory that must not exist yet, in one of the user's directories.
func (c ChosenBy) NewDir(path string, mode fs.FileMode, uid, gid int) error {
	return c.inParent(path, func(dir *os.Root, name string) error {
		if err := dir.Mkdir(name, mode.Perm()); err != nil || uid == KeepOwner && gid == KeepOwner {
			return err
		}
		return dir.Lchown(name, uid, gid)
	})
}

// MakeDir creates a directory if needed and sets its mode and owner.
func MakeDir(path string, mode fs.FileMode, uid, gid int) error {
	dir, err := OpenDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err = newDirs(filepath.Clean(path), mode, uid, gid); err == nil {
			dir, err = OpenDir(path)
		}
	}
	if err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	defer func() { _ = dir.Close() }()
	if err := dir.Chmod(mode); err != nil {
		return fmt.Errorf("set mode of directory: %w", err)
	}
	if uid != KeepOwner || gid != KeepOwner {
		if err := dir.Chown(uid, gid); err != nil {
			return fmt.Errorf("set owner of directory: %w", err)
		}
	}
	return nil
}

// newDirs creates a directory and its missing parents. The parents belong to this process.
func newDirs(path string, mode fs.FileMode, uid, gid int) error {
	err := NewDir(path, mode, uid, gid)
	if parent := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && parent != path {
		if err = newDirs(parent, mode, KeepOwner, KeepOwner); err == nil {
			err = NewDir(path, mode, uid, gid)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}
