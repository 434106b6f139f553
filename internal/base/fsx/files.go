package fsx

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Open opens a regular file for reading. It refuses a pipe, which could block the caller forever.
func Open(path string) (*os.File, error) { return byRoot.openRegular(path) }

func (c ChosenBy) openRegular(path string) (*os.File, error) {
	f, err := c.open(path, unix.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", path)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// ReadFile reads a regular file.
func ReadFile(path string) ([]byte, error) { return byRoot.ReadFile(path) }

// ReadFile reads a regular file in one of the user's directories.
func (c ChosenBy) ReadFile(path string) ([]byte, error) {
	f, err := c.openRegular(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return io.ReadAll(f)
}

// Remove removes a file, a link or an empty directory.
func Remove(path string) error { return byRoot.inParent(path, (*os.Root).Remove) }

// RemoveAll removes a tree, if it exists.
func RemoveAll(path string) error { return byRoot.RemoveAll(path) }

// RemoveAll removes a tree, if it exists, from one of the user's directories.
func (c ChosenBy) RemoveAll(path string) error {
	if path == "" {
		return nil
	}
	if err := c.inParent(path, (*os.Root).RemoveAll); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Symlink creates a link owned by the user, so that it is never trusted like root's links.
func (c ChosenBy) Symlink(target, path string) error {
	return byRoot.inParent(path, func(dir *os.Root, name string) error {
		if err := dir.Symlink(target, name); err != nil {
			return err
		}
		return dir.Lchown(name, int(c), KeepOwner)
	})
}

// Rename moves a file or a directory.
func Rename(from, to string) error { return byRoot.Rename(from, to) }

// Rename moves a file or a directory between the user's directories.
func (c ChosenBy) Rename(from, to string) error {
	from, to = filepath.Clean(from), filepath.Clean(to)
	source, err := c.open(filepath.Dir(from), unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }()
	target, err := c.open(filepath.Dir(to), unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer func() { _ = target.Close() }()
	if err := unix.Renameat(int(source.Fd()), filepath.Base(from), int(target.Fd()), filepath.Base(to)); err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

// inParent calls do with the parent directory of path and the last name.
func (c ChosenBy) inParent(path string, do func(dir *os.Root, name string) error) error {
	path = filepath.Clean(path)
	dir, err := c.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	if err := do(dir, filepath.Base(path)); err != nil {
		return fmt.Errorf("in %s: %w", filepath.Dir(path), err)
	}
	return nil
}
