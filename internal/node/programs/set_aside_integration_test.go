//go:build integration || full

package programs

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestIsMountPoint bind-mounts a directory onto itself, as systemd does.
func TestIsMountPoint(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	check := func(want bool) {
		t.Helper()
		if got, err := isMountPoint(dir); got != want || err != nil {
			t.Errorf("is a mount point: %t, %v, want %t", got, err, want)
		}
	}
	check(false)
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		t.Fatal(err)
	}
	check(true)
	if err := unix.Unmount(dir, 0); err != nil {
		t.Fatal(err)
	}
	check(false)
	if _, err := isMountPoint(dir + "-absent"); err == nil {
		t.Error("what is not there is no error")
	}
}
