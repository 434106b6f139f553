//go:build full

package systemd_test

import (
	_ "embed"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

//go:embed testdata/security_updates.sh
var securityUpdatesScript string

// runOnAll runs a command on n1, n2 and the witness, and returns the outputs in this order.
func (cs *clusterSuite) runOnAll(t *testing.T, args ...string) (outputs []string) {
	t.Helper()
	for _, m := range cs.machines() {
		outputs = append(outputs, mustRun(timeoutContext(t, 5*time.Minute), t, m, args...))
	}
	return outputs
}

func (cs *clusterSuite) offerUpdates(t *testing.T, version, postinst string) {
	t.Helper()
	cs.runOnAll(t, "sh", "-c", securityUpdatesScript, "security_updates.sh", version, postinst)
}

func (cs *clusterSuite) installTestPackages(t *testing.T) {
	t.Helper()
	cs.offerUpdates(t, "1", "true")
	cs.runOnAll(t, "apt-get", "install", "--yes", "from-security", "from-updates")
}

func (cs *clusterSuite) checkPackageVersions(t *testing.T, name string, want ...string) {
	t.Helper()
	if got := cs.runOnAll(t, "dpkg-query", "--show", "--showformat=${Version}", name); !slices.Equal(got, want) {
		t.Errorf("the versions of %s are %v, want %v", name, got, want)
	}
}

// openWindow sets a window that opened some hours ago and closes in two.
func (cs *clusterSuite) openWindow(t *testing.T, age time.Duration) {
	t.Helper()
	now := time.Now().UTC()
	runLogged(timeoutContext(t, 5*time.Minute), t, cs.n1, 0, "pgha", "config", "set", "--yes",
		"updates.window=daily "+now.Add(-age).Format("15:04-")+now.Add(2*time.Hour).Format("15:04"))
}

// checkRollingRun calls start under writes, and checks that the run completes with one switchover and without lost commits.
func (cs *clusterSuite) checkRollingRun(t *testing.T, wantReboots bool, start func()) {
	t.Helper()
	primary, replica := cs.primaryAndReplica(t)
	timeline := func() int {
		s := waitHealthy(t, cs.machines()...)
		return s.Members[slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == s.Leader })].Timeline
	}
	firstTimeline, boots := timeline(), cs.runOnAll(t, "cat", "/proc/sys/kernel/random/boot_id")
	w, began := cs.startWriter(t, primary, replica), time.Now()
	start()
	var run api.UpdateRun
	for remaining := 3; remaining >= 0; remaining-- { // each host gets its own timeout
		waitStatus(t, replica, "progress of the run", func(s api.Status) bool {
			if run = s.Updates.Run; run.IsRunning() != s.Conditions.Has(api.CodeRollingMaintenance) {
				t.Errorf("%s has the conditions %v", run, s.Conditions)
			}
			return run.Started.After(began) && (len(run.Nodes) <= remaining || !run.IsRunning())
		})
	}
	runLogged(t.Context(), t, replica, 0, "pgha", "events")
	if run.State != api.UpdateComplete || !run.SwitchedOver {
		t.Fatalf("the run is %+v, want a complete run with a switchover", run)
	}
	if got := timeline(); got != firstTimeline+1 {
		t.Errorf("the timeline went from %d to %d, want one promotion", firstTimeline, got)
	}
	for i, id := range cs.runOnAll(t, "cat", "/proc/sys/kernel/random/boot_id") {
		if rebooted := id != boots[i]; rebooted != wantReboots {
			t.Errorf("%s rebooted: %t, want %t", cs.machines()[i].Name(), rebooted, wantReboots)
		}
	}
	cs.waitForAck(t, w)
	cs.stopAndVerifyWrites(t, w)
	waitStatusCommand(timeoutContext(t, 4*time.Minute), t, replica, api.Healthy)
}

// testMaintenanceWindow offers a package that fails, and then a version that requires a reboot.
func (cs *clusterSuite) testMaintenanceWindow(t *testing.T) {
	ctx := timeoutContext(t, 20*time.Minute)
	cs.installTestPackages(t)
	mustRun(ctx, t, cs.n1, "apt-mark", "auto", "from-security")
	cs.offerUpdates(t, "2", "exit 1")
	clustertest.Must(t, testbed.Until(timeoutContext(t, 4*time.Minute), "doctor to report the update", func() error {
		if out, _ := cs.n1.Run(ctx, "pgha", "doctor", "--node", "witness"); !strings.Contains(out, "updates are pending: from-security") {
			return errors.New(out)
		}
		return nil
	}))
	cs.openWindow(t, time.Hour)
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		waitStatus(t, m, "a warning that names the package", func(s api.Status) bool {
			failed := s.Conditions.With(api.CodeUpdatesFailed)
			return s.Health == api.Degraded && len(failed) == 1 && strings.Contains(failed[0].Message, "from-security")
		})
	}
	waitStatusCommand(ctx, t, cs.n1, api.Degraded)
	if out, err := cs.n1.Run(ctx, "pgha", "reboot", "--rolling", "--yes"); err == nil || !strings.Contains(out, "updates acknowledge") {
		t.Fatalf("a rolling reboot after the failure: error %v, want a refusal\n%s", err, out)
	}
	cs.checkPackageVersions(t, "from-security", "1", "1", "2")
	runLogged(ctx, t, cs.n2, 0, "pgha", "updates", "acknowledge")

	cs.offerUpdates(t, "3", "touch /run/reboot-required")
	cs.checkRollingRun(t, true, func() { cs.openWindow(t, 2*time.Hour) })
	cs.checkPackageVersions(t, "from-security", "3", "3", "3")
	cs.checkPackageVersions(t, "from-updates", "1", "1", "1")
	if got := cs.runOnAll(t, "apt-mark", "showauto", "from-security"); !slices.Equal(got, []string{"from-security", "", ""}) {
		t.Errorf("the automatically installed packages are %q, want the mark only on n1", got)
	}

	mustRun(ctx, t, cs.n1, "pgha", "config", "set", "--yes", "updates.window=off")
	cs.runOnAll(t, "sh", "-c", "dpkg --purge from-security from-updates && rm -r /opt/window /etc/apt/apt.conf.d/99window")
	mustRun(ctx, t, cs.n1, "pgha", "switchover", "--yes") // back to the first primary
	waitHealthy(t, cs.machines()...)
}
