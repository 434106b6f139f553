package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/model/config"
	"pgha/systemd"
)

// The daemon cannot access every file that an operator names: its systemd unit hides home directories, and /tmp on a witness, and
// allows writes only to its own directories. Such files pass through a staging directory.

// stageInput returns a path at which the daemon can read file, and a cleanup function.
func stageInput(file string) (string, func(), error) {
	resolved, err := filepath.EvalSymlinks(file)
	if err != nil || !systemd.Hidden(resolved) && !strings.HasPrefix(resolved, "/tmp/") && !strings.HasPrefix(resolved, "/var/tmp/") {
		return file, func() {}, nil // the daemon reports any error
	}
	path, cleanup, err := newStagingPath(filepath.Base(file))
	if err != nil {
		return "", nil, err
	}
	if err := copyFile(path, resolved); err != nil {
		cleanup()
		return "", nil, err
	}
	return path, cleanup, nil
}

// stageOutput returns a path that the daemon can write in place of file, and a cleanup function.
func stageOutput(file string) (path string, cleanup func(), err error) {
	if _, err := os.Lstat(file); err == nil {
		return "", nil, fmt.Errorf("%s already exists: choose another name", file)
	}
	if _, err := os.Stat(filepath.Dir(file)); err != nil {
		return "", nil, fmt.Errorf("find where to save: %w", err)
	}
	return newStagingPath(filepath.Base(file))
}

// newStagingPath creates a staging directory and returns the path of name inside it.
func newStagingPath(name string) (path string, cleanup func(), err error) {
	lib := config.DefaultPaths().Lib
	leftovers, _ := filepath.Glob(filepath.Join(lib, "exchange-*")) // from killed commands
	for _, l := range leftovers {
		if st, err := os.Stat(l); err == nil && time.Since(st.ModTime()) > 24*time.Hour {
			_ = os.RemoveAll(l)
		}
	}
	dir, err := os.MkdirTemp(lib, "exchange-")
	if err != nil {
		return "", nil, fmt.Errorf("create directory for the daemon: %w", err)
	}
	return filepath.Join(dir, name), func() { _ = os.RemoveAll(dir) }, nil
}

// copyFile durably copies src, with its mode, to dst, which must not exist.
func copyFile(dst, src string) (err error) {
	in, err := os.Open(src)
	if err != nil {
		return fmt.Errorf("read file: %w", err)
	}
	defer func() { _ = in.Close() }()
	st, err := in.Stat()
	if err != nil {
		return fmt.Errorf("read file: %w", err)
	}
	out, err := os.OpenFile(dst, os.O_WRONLY|os.O_CREATE|os.O_EXCL, st.Mode().Perm())
	if err != nil {
		return fmt.Errorf("write file: %w", err)
	}
	_, err = io.Copy(out, in)
	if err := errors.Join(err, out.Sync(), out.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", dst, err), os.Remove(dst))
	}
	return nil
}
