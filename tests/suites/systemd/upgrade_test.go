//go:build full

package systemd_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/tests/kit/testbed"
)

// testReexecAndFailedUpgrades checks that the daemon stays the unit's main process across a re-exec, and that systemd restarts
// the installed binary if a trial binary crashes or hangs.
func (cs *clusterSuite) testReexecAndFailedUpgrades(t *testing.T) {
	ctx := timeoutContext(t, 8*time.Minute)
	primary, replica := cs.primaryAndReplica(t)
	w := cs.startWriter(t, primary, replica)
	before, pid := managedPIDs(ctx, t, primary), unitProperty(ctx, t, primary, "MainPID")
	runLogged(ctx, t, primary, 0, "pgha", "upgrade", "--restart")
	waitHealthy(t, primary)
	waitUnitRunning(ctx, t, primary)
	for property, want := range map[string]string{"MainPID": pid, "ActiveState": "active", "SubState": "running", "WatchdogUSec": "5s"} {
		if got := unitProperty(ctx, t, primary, property); got != want {
			t.Errorf("%s of the unit is %q after a restart in place, want %q", property, got, want)
		}
	}
	cs.checkRestartCount(ctx, t, primary, 0)
	if d := cmp.Diff(before, managedPIDs(ctx, t, primary)); d != "" {
		t.Errorf("processes (-before +after):\n%s", d)
	}
	cs.waitForAck(t, w)

	for i, version := range []string{"v99.0.0", "v99.0.0-rc1"} { // the first crashes, the second hangs
		brokenBinary := filepath.Join(t.TempDir(), "pgha")
		cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags", "-X main.version="+version,
			"-o", brokenBinary, "pgha/tests/suites/upgrade/testdata/crash")
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("build %s: %v: %s", version, err, out)
		}
		if err := primary.Copy(brokenBinary, "/root/"+version); err != nil {
			t.Fatal(err)
		}
		running := waitHealthy(t, primary).Members[0].Version
		// The witness is upgraded first.
		want := fmt.Sprintf("witness runs %s again, as %s has failed there", running, version)
		err := testbed.Until(ctx, "the upgrade to fail", func() error {
			out := runLogged(ctx, t, primary, 1, "pgha", "upgrade", "--yes", "--allow-older", "--binary", "/root/"+version)
			switch {
			case strings.Contains(out, want):
				return nil
			case strings.Contains(out, "another operation is under way"): // the previous operation's lock may linger
				return errors.New("there is a lock")
			}
			return testbed.Permanent(fmt.Errorf("it does not say %q", want))
		})
		if err != nil {
			t.Fatal(err)
		}
		s := waitStatus(t, cs.witness, "the installed version on the witness", func(s api.Status) bool { return s.Health == api.Healthy })
		for _, m := range s.Members {
			if m.Version != running {
				t.Errorf("%s runs %s", m.Name, m.Version)
			}
		}
		cs.checkRestartCount(ctx, t, cs.witness, i+1)
		if got := mustRun(ctx, t, cs.witness, "sh", "-c",
			"readlink /proc/$(systemctl show --value --property=MainPID pgha)/exe"); got != installPath {
			t.Errorf("the witness runs %s", got)
		}
	}
	mustRun(ctx, t, cs.witness, "journalctl", "-q", "-u", "pgha", "--grep", "Failed with result 'watchdog'")
	cs.checkNoClientErrors(t, w)
}
