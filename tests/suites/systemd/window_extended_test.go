//go:build full && extended

package systemd_test

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

func TestRollingMaintenance(t *testing.T) {
	cs := &clusterSuite{}
	runScenarios(t, cs.boot, []scenario{
		{"restarts without a reboot", cs.ensureSettled, cs.testWindowRestarts},
		{"no reboot onto an unfit Patroni", cs.ensureSettled, cs.testUnfitPatroni},
		{"reboot on demand", cs.ensureSettled, cs.testRebootCommand},
	})
}

func (cs *clusterSuite) testWindowRestarts(t *testing.T) {
	cs.installTestPackages(t)
	cs.offerUpdates(t, "2",
		`for f in /usr/lib/postgresql/*/bin/postgres /usr/sbin/haproxy; do if [ -e $f ]; then cp -p $f $f.new; mv $f.new $f; fi; done`)
	cs.checkRollingRun(t, false, func() { cs.openWindow(t, time.Hour) })
	waitStatus(t, cs.n1, "no pending restart", func(s api.Status) bool { return !s.Conditions.Has(api.CodePackagesPending) })
}

// startRollingReboot repeats the command, because a backup or a slow node causes a refusal.
func (cs *clusterSuite) startRollingReboot(t *testing.T) {
	t.Helper()
	ctx := timeoutContext(t, 4*time.Minute)
	clustertest.Must(t, testbed.Until(ctx, "the rolling reboot to start", func() error {
		out, err := cs.n1.Run(ctx, "pgha", "reboot", "--rolling", "--yes")
		t.Log(out)
		return err
	}))
}

// testUnfitPatroni renames a method that a required patch replaces, on both data nodes. Neither may reboot.
// The package seems unchanged at first, so only the check before the reboot can notice.
func (cs *clusterSuite) testUnfitPatroni(t *testing.T) {
	ctx := timeoutContext(t, 20*time.Minute)
	rename := func(from, to string) {
		const script = `sed -i "s/$0/$1/" /usr/lib/python3/dist-packages/patroni/ha.py`
		mustRun(ctx, t, cs.n1, "sh", "-c", script, from, to)
		mustRun(ctx, t, cs.n2, "sh", "-c", script, from, to)
	}
	rename("_handle_crash_recovery", "_recover_from_crash")
	mustRun(ctx, t, cs.n1, "touch", "/run/not-rebooted")
	mustRun(ctx, t, cs.n2, "touch", "/run/not-rebooted")
	cs.startRollingReboot(t)
	waitStatus(t, cs.n1, "a failed run", func(s api.Status) bool {
		failed := s.Conditions.With(api.CodeUpdatesFailed)
		return len(failed) == 1 && strings.Contains(failed[0].Message, "keep_rolled_back_wal does not fit") &&
			s.Conditions.Has(api.CodePatroniUnfit)
	})
	mustRun(ctx, t, cs.n1, "rm", "/run/not-rebooted")
	mustRun(ctx, t, cs.n2, "rm", "/run/not-rebooted")

	rename("_recover_from_crash", "_handle_crash_recovery")
	mustRun(ctx, t, cs.n1, "touch", "/var/lib/dpkg/info/patroni.list")
	mustRun(ctx, t, cs.n2, "touch", "/var/lib/dpkg/info/patroni.list")
	runLogged(ctx, t, cs.n1, 0, "pgha", "upgrade", "postgres", "--yes", "--no-download")
	runLogged(ctx, t, cs.n1, 0, "pgha", "updates", "acknowledge")
	waitHealthy(t, cs.n1, cs.n2)
}

func (cs *clusterSuite) testRebootCommand(t *testing.T) {
	ctx := timeoutContext(t, 20*time.Minute)
	start := func() { cs.startRollingReboot(t) }
	cs.checkRollingRun(t, true, start)
	start()
	runLogged(ctx, t, cs.n1, 0, "pgha", "updates", "cancel")
	waitStatus(t, cs.n2, "a canceled run", func(s api.Status) bool {
		return s.Updates.Run.State == api.UpdateCanceled && s.Health == api.Healthy && !s.Conditions.Has(api.CodeRollingMaintenance)
	})
}
