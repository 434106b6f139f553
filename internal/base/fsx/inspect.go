package fsx

import (
	"path/filepath"

	"golang.org/x/sys/unix"
)

// IsWithin reports whether path is dir or lies below it. It compares only the names, and follows no link.
func IsWithin(dir, path string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}

// IsImmutable reports whether a file has the attribute that keeps even root from changing it. It follows a link only if path ends
// with a slash.
func IsImmutable(path string) bool {
	var info unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, 0, &info) == nil && info.Attributes&unix.STATX_ATTR_IMMUTABLE != 0
}
