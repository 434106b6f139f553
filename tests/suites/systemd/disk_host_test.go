//go:build full

package systemd_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
)

// diskHost is a booted host whose cloud disks are loop devices.
type diskHost struct {
	*machine.Machine
	t *testing.T
}

// expect runs a script and checks its exit status and output.
func (h diskHost) expect(status int, want, script string) {
	h.t.Helper()
	if out := runLogged(timeoutContext(h.t, 10*time.Minute), h.t, h.Machine, status, "sh", "-ec", script); !strings.Contains(out, want) {
		h.t.Fatalf("the output lacks %q", want)
	}
}

// attachDisk gives the host a blank disk behind link.
func (h diskHost) attachDisk(link string) {
	image := filepath.Join(h.t.TempDir(), "disk")
	runLocal(h.t, nil, "truncate", "--size=8G", image)
	device := strings.TrimSpace(runLocal(h.t, nil, "losetup", "--find", "--show", image))
	// The kernel defers the detach until the last user is gone, so even a killed test leaks no device.
	held, err := os.Open(device)
	clustertest.Must(h.t, err)
	h.t.Cleanup(func() { clustertest.Must(h.t, held.Close()) })
	runLocal(h.t, nil, "losetup", "--detach", device)
	numbers := runLocal(h.t, nil, "stat", "--printf=%Hr %Lr", device)
	h.expect(0, "", "mknod "+device+" b "+numbers+"; mkdir -p "+filepath.Dir(link)+"; ln -s "+device+" "+link)
}
