//go:build integration || full

package upgrade

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSwapForeign: the daemon of a witness is root without capabilities, for which the kernel links
// nobody else's file.
func TestSwapForeign(t *testing.T) {
	installed := filepath.Join(t.TempDir(), "pgha")
	for path, text := range map[string]string{installed: "one", candidate(installed): "two"} {
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chown(installed, 1000, 1000); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // for ever: the thread ends with the test
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &make([]unix.CapUserData, 2)[0]); err != nil {
		t.Fatal(err)
	}
	if err := swap(installed); err != nil {
		t.Fatal(err)
	}
	if now, was := content(t, installed), content(t, previous(installed)); now != "two" || was != "one" {
		t.Errorf("%q is installed and %q kept", now, was)
	}
}
