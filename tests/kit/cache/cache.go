// Package cache stores test artifacts that take minutes to build: Debian root file systems and packages. Like Go's caches, it is
// shared by all checkouts.
package cache

import (
	"cmp"
	"os"
	"path/filepath"
	"time"
)

// Env names the environment variable that overrides the cache directory.
const Env = "PGHA_CACHE"

// ttl expires downloads so that updates from Debian's mirror are picked up.
const ttl = 30 * 24 * time.Hour

// Dir returns the cache directory as an absolute path, suitable for mounts. It may not exist yet.
func Dir() string {
	dir := cmp.Or(os.Getenv(Env), "/var/cache/pgha-tests")
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}

// IsFresh reports whether path exists and has not expired.
func IsFresh(path string) bool {
	info, err := os.Stat(path)
	return err == nil && time.Since(info.ModTime()) < ttl
}
