//go:build full

package pgbouncer

import (
	"os/exec"
	"path/filepath"
	"testing"

	"pgha/tests/kit/cache"
	"pgha/tests/kit/must"
)

// TestTrackedStateOnDebian13 covers a PgBouncer that tracks IntervalStyle and prepared statements, also on a host with Debian 12's.
func TestTrackedStateOnDebian13(t *testing.T) {
	// PgBouncer's user may lack access to the cache.
	dir := newSharedDir(t)
	must.Succeed(t, exec.Command("cp", "--archive", filepath.Join(cache.DebianPackage(t, "trixie", "pgbouncer", true), "usr"), dir).Run())
	loaders, err := filepath.Glob(filepath.Join(dir, "usr/lib/*-linux-*/ld-linux*.so.*"))
	if len(loaders) == 0 {
		t.Fatalf("%s has no dynamic loader: %v", dir, err)
	}
	checkTrackedState(t, newFixtureOf(t, Transaction, loaders[0], "--library-path", filepath.Dir(loaders[0]), dir+installedProgram))
}
