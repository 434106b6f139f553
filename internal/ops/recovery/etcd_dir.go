package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pgha/embedded"
	"pgha/internal/base/fsx"
)

// hasOwnDisk reports whether dir is a mount point or a symbolic link. A rename would fail, or take etcd off its disk.
func hasOwnDisk(dir string) bool {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, dir, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_TYPE, &st)
	return err == nil && (st.Mode&unix.S_IFMT == unix.S_IFLNK || st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0)
}

// spareEtcdDir returns a path for new or old etcd data, on the file system of etcd's data directory.
func (r *Recovery) spareEtcdDir(suffix string) string {
	dir := r.n.Paths.Etcd()
	if hasOwnDisk(dir) {
		dir = filepath.Join(dir, filepath.Base(dir))
	}
	return dir + suffix
}

// replacedEtcdDir holds the etcd data from before the last site move. Each move replaces it, because moves are routine.
func (r *Recovery) replacedEtcdDir() string { return r.spareEtcdDir("-replaced") }

// exchangeEtcdDir is [embedded.Exchange] for any data directory. All of etcd's state is in one entry, so the swap stays atomic.
func exchangeEtcdDir(fresh, dir, aside string) error {
	if !hasOwnDisk(dir) {
		return embedded.Exchange(fresh, dir, aside)
	}
	entries, err := os.ReadDir(fresh)
	if err := errors.Join(err, os.Mkdir(aside, 0o700)); err != nil {
		return fmt.Errorf("replace etcd data: %w", err)
	}
	for _, e := range entries {
		name := e.Name()
		if err := embedded.Exchange(filepath.Join(fresh, name), filepath.Join(dir, name), filepath.Join(aside, name)); err != nil {
			return err
		}
	}
	return os.Remove(fresh)
}

// setEtcdAside makes the stopped member start empty. It can be repeated.
func (r *Recovery) setEtcdAside() error {
	member, aside := filepath.Join(r.n.Paths.Etcd(), "member"), r.replacedEtcdDir()
	switch _, err := os.Lstat(member); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil: // aside may be the only copy
		return err
	}
	return errors.Join(os.RemoveAll(aside), os.Mkdir(aside, 0o700), os.Rename(member, filepath.Join(aside, "member")),
		fsx.SyncDir(r.n.Paths.Etcd()))
}
