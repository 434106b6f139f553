//go:build full && extended

package systemd_test

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

func TestRollingMaintenance(t *testing.T) {
	cs := &clusterSuite{}
	runScenarios(t, cs.boot, []scenario{
		{"restarts without a reboot", cs.ensureSettled, cs.testWindowRestarts},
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

func (cs *clusterSuite) testRebootCommand(t *testing.T) {
	ctx := timeoutContext(t, 20*time.Minute)
	start := func() { // a backup or a slow node causes a refusal
		clustertest.Must(t, testbed.Until(timeoutContext(t, 4*time.Minute), "the rolling reboot to start", func() error {
			out, err := cs.n1.Run(ctx, "pgha", "reboot", "--rolling", "--yes")
			t.Log(out)
			return err
		}))
	}
	cs.checkRollingRun(t, true, start)
	start()
	runLogged(ctx, t, cs.n1, 0, "pgha", "updates", "cancel")
	waitStatus(t, cs.n2, "a canceled run", func(s api.Status) bool {
		return s.Updates.Run.State == api.UpdateCanceled && s.Health == api.Healthy && !s.Conditions.Has(api.CodeRollingMaintenance)
	})
}
