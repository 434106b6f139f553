//go:build full

package systemd_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/systemd"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

// checkMarkedManual verifies that the daemon clears the PostgreSQL package's "auto" mark. Otherwise apt autoremove would remove
// the package after a Debian upgrade.
func checkMarkedManual(ctx context.Context, t *testing.T, m *machine.Machine) {
	server := "postgresql-" + machine.PostgresMajor()
	mustRun(ctx, t, m, "apt-mark", "auto", server)
	mustRun(ctx, t, m, "systemctl", "restart", "pgha")
	err := testbed.Until(ctx, "apt to keep "+server, func() error {
		out, err := m.Run(ctx, "apt-mark", "showauto", server)
		if err == nil && strings.TrimSpace(out) != "" {
			err = fmt.Errorf("it takes it for a dependency: %s", out)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	waitStatus(t, m, "the primary", func(s api.Status) bool { return s.Leader == m.Name() })
}

// checkPackageReinstall reinstalls a running node's packages, as an upgrade does, and runs the commands that maintainer scripts
// may run. No process may restart until an operator requests it.
func checkPackageReinstall(ctx context.Context, t *testing.T, m *machine.Machine) {
	waitStatus(t, m, "the primary", func(s api.Status) bool { return s.Leader == m.Name() })
	mustRun(ctx, t, m, "test", "-e", systemd.NeedrestartPath)
	checkMarkedManual(ctx, t, m)
	before := managedPIDs(ctx, t, m)
	aptInstall(ctx, t, m, "--reinstall", "postgresql-"+machine.PostgresMajor(), "postgresql-common", "patroni", "haproxy")
	for _, args := range [][]string{
		{"invoke-rc.d", "postgresql", "restart"}, {"invoke-rc.d", "postgresql", "stop", machine.PostgresMajor()},
		{"invoke-rc.d", "haproxy", "restart"}, {"invoke-rc.d", "patroni", "restart"},
		{"deb-systemd-invoke", "restart", "postgresql.service", "haproxy.service", "patroni.service"},
		{"systemctl", "try-restart", "postgresql.service", "haproxy.service", "patroni.service"},
	} {
		mustRun(ctx, t, m, "sh", "-c", `command -v "$0"`, args[0])
		out, err := m.Run(ctx, args...) // the command may refuse a masked unit
		t.Logf("%s: %v %s", strings.Join(args, " "), err, out)
	}
	if d := cmp.Diff(before, managedPIDs(ctx, t, m)); d != "" {
		t.Errorf("processes before and after (-before +after):\n%s", d)
	}
	s := waitStatus(t, m, "to wait for a restart of all parts", func(s api.Status) bool {
		return clustertest.PendingPrograms(s, m.Name()) == "postgresql patroni haproxy"
	})
	if s.Leader != m.Name() {
		t.Errorf("the primary is %q", s.Leader)
	}

	// There is no second node to switch over to.
	out, err := m.Run(ctx, "pgha", "upgrade", "postgres", "--yes")
	if err == nil || !strings.Contains(out, "pgha restart "+m.Name()) {
		t.Errorf("pgha upgrade postgres on a single node: %v: %s", err, out)
	}
	runLogged(ctx, t, m, 0, "pgha", "restart", "--yes", "--pending", m.Name())
	waitStatus(t, m, "to wait for nothing", func(s api.Status) bool {
		return s.Leader == m.Name() && !s.Conditions.Has(api.CodePackagesPending)
	})
	waitForSingleHAProxyWorker(ctx, t, m)
	after := managedPIDs(ctx, t, m)
	for _, component := range []string{"patroni", "postgres"} {
		if slices.Equal(before[component], after[component]) {
			t.Errorf("%s has the processes %v, as before", component, after[component])
		}
	}
	if slices.Equal(before["haproxy"], after["haproxy"]) {
		t.Errorf("haproxy has the processes %v, as before", after["haproxy"])
	}
}

// waitForSingleHAProxyWorker waits until only the master and one worker remain after an HAProxy reload or restart.
func waitForSingleHAProxyWorker(ctx context.Context, t *testing.T, m *machine.Machine) {
	t.Helper()
	err := testbed.Until(ctx, "HAProxy's old worker to end", func() error {
		out, err := m.Run(ctx, "pgrep", "-c", "-x", "haproxy")
		if err == nil && strings.TrimSpace(out) != "2" {
			err = fmt.Errorf("there are %s processes", strings.TrimSpace(out))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
