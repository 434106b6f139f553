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

// The daemon does not see every file that an operator names: its unit hides the
// homes, and /tmp on a witness, and lets it write to its own directories alone. Such files go through a
// directory of the daemon's.

// stageIn returns a path at which the daemon finds the file, and what removes it
// again.
func stageIn(file string) (string, func(), error) {
	real, err := filepath.EvalSymlinks(file)
	if err != nil || !systemd.Hidden(real) && !strings.HasPrefix(real, "/tmp/") && !strings.HasPrefix(real, "/var/tmp/") {
		return file, func() {}, nil // what is wrong with it, the daemon says
	}
	path, done, err := stage(filepath.Base(file))
	if err != nil {
		return "", nil, err
	}
	if err := copyFile(path, real); err != nil {
		done()
		return "", nil, err
	}
	return path, done, nil
}

// stageOut returns a path to which the daemon may write what is to become the
// file, what moves it there, and what removes the rest.
func stageOut(file string) (path string, move func() error, done func(), err error) {
	if _, err := os.Lstat(file); err == nil {
		return "", nil, nil, fmt.Errorf("%s is there already: choose another name", file)
	}
	if _, err := os.Stat(filepath.Dir(file)); err != nil {
		return "", nil, nil, fmt.Errorf("find where to save: %w", err)
	}
	path, done, err = stage(filepath.Base(file))
	return path, func() error { return copyFile(file, path) }, done, err
}

// stage makes a directory of its own for a file.
func stage(name string) (path string, done func(), err error) {
	lib := config.DefaultPaths().Lib
	left, _ := filepath.Glob(filepath.Join(lib, "exchange-*")) // of commands that were killed
	for _, l := range left {
		if st, err := os.Stat(l); err == nil && time.Since(st.ModTime()) > 24*time.Hour {
			_ = os.RemoveAll(l)
		}
	}
	dir, err := os.MkdirTemp(lib, "exchange-")
	if err != nil {
		return "", nil, fmt.Errorf("make directory for the daemon: %w", err)
	}
	return filepath.Join(dir, name), func() { _ = os.RemoveAll(dir) }, nil
}

// copyFile makes a durable copy of a file, with its mode, where there is none.
func copyFile(to, from string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return fmt.Errorf("read file: %w", err)
	}
	defer func() { _ = in.Close() }()
	st, err := in.Stat()
	if err != nil {
		return fmt.Errorf("read file: %w", err)
	}
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, st.Mode().Perm())
	if err != nil {
		return fmt.Errorf("write file: %w", err)
	}
	_, err = io.Copy(out, in)
	if err := errors.Join(err, out.Sync(), out.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", to, err), os.Remove(to))
	}
	return nil
}
