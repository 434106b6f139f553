//go:build integration || full

package upgrade

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// A witness runs as root without capabilities, so it cannot hard-link another user's file.
func TestInstallOverOtherUsersBinary(t *testing.T) {
	installed := filepath.Join(t.TempDir(), "pgha")
	for path, text := range map[string]string{installed: "one", candidatePath(installed): "two"} {
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chown(installed, 1000, 1000); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // never unlocked: the thread exits with the test
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &make([]unix.CapUserData, 2)[0]); err != nil {
		t.Fatal(err)
	}
	if err := installCandidate(installed); err != nil {
		t.Fatal(err)
	}
	if current, saved := readContent(t, installed), readContent(t, previousPath(installed)); current != "two" || saved != "one" {
		t.Errorf("%q is installed and %q kept", current, saved)
	}
}
