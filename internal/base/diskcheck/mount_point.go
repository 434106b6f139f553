package diskcheck

import (
	"errors"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// IsMounted reports whether another file system than its parent's is mounted at a path. It compares devices, because the mount table
// also lists the sandbox's bind mounts, and mounts that a later one hides.
func IsMounted(path string) bool {
	var self, parent unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, 0, &self); err != nil {
		return errors.Is(err, unix.EIO) // a failed file system is still mounted
	}
	if unix.Statx(unix.AT_FDCWD, filepath.Dir(path), 0, 0, &parent) != nil {
		return false
	}
	if self.Attributes_mask&^self.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		return false // a Btrfs subvolume has its own device number too
	}
	return self.Dev_major != parent.Dev_major || self.Dev_minor != parent.Dev_minor
}

// MountPoint returns where the file system of a path is mounted. The path need not exist.
func MountPoint(path string) string {
	path = resolveLinks(path)
	for path != "/" && !IsMounted(path) {
		path = filepath.Dir(path)
	}
	return path
}

// IsBelow reports whether a path, which need not exist, leads to a mount point or into it.
func IsBelow(path, point string) bool { return mount{point: point}.contains(resolveLinks(path)) }
