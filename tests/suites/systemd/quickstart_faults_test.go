//go:build full

package systemd_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

// testDaemonRestarts restarts, kills and freezes the primary's daemon. PostgreSQL and its clients must not notice unless the
// outage outlasts the write lease, in which case the replica may take over. systemd's watchdog takes that long to detect a frozen
// daemon.
func (cs *clusterSuite) testDaemonRestarts(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	primary, replica := cs.primaryAndReplica(t)
	w := cs.startWriter(t, primary, replica)
	before := managedPIDs(ctx, t, primary)
	pid := unitProperty(ctx, t, primary, "MainPID")
	for _, s := range []struct {
		name         string
		command      []string
		result       string // systemd's reason for the restart; "" if manual
		wantRestarts int
	}{
		{"restart", []string{"systemctl", "restart", "pgha"}, "", 0},
		{"kill -9", []string{"sh", "-c", "kill -9 $(systemctl show --value --property=MainPID pgha)"}, "signal", 1},
		{"freeze", []string{"sh", "-c", "kill -STOP $(systemctl show --value --property=MainPID pgha)"}, "watchdog", 2},
	} {
		mustRun(ctx, t, primary, s.command...)
		err := testbed.Until(ctx, "a new daemon after "+s.name, func() error {
			currentPID, state := unitProperty(ctx, t, primary, "MainPID"), unitProperty(ctx, t, primary, "ActiveState")
			if currentPID == pid || currentPID == "0" || state != "active" {
				return fmt.Errorf("main process was %s, is %s, unit is %s", pid, currentPID, state)
			}
			pid = currentPID
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := unitProperty(ctx, t, primary, "NRestarts"); got != fmt.Sprint(s.wantRestarts) {
			t.Errorf("systemd has restarted it %s times after %s, want %d", got, s.name, s.wantRestarts)
		}
		if s.result != "" { // --grep fails without a match
			mustRun(ctx, t, primary, "journalctl", "-q", "-u", "pgha", "--grep", "Failed with result '"+s.result+"'")
		}
		if leader := waitHealthy(t, primary, cs.witness).Leader; leader != primary.Name() {
			t.Logf("after %s %s is the primary", s.name, leader)
			if s.name == "restart" {
				t.Error("a planned restart has cost the primary its role")
			}
			cs.stopAndVerifyWrites(t, w)
			return
		}
		adopted := mustRun(ctx, t, primary, "journalctl", "-q", "-o", "cat", "-u", "pgha", "_PID="+pid,
			"--grep", "took over a running child")
		for _, child := range []string{"child=patroni", "child=haproxy"} {
			if !strings.Contains(adopted, child) {
				t.Errorf("%s was not taken over after %s: %s", child, s.name, adopted)
			}
		}
		// The journal must have each record once, with structured fields.
		if out := mustRun(ctx, t, primary, "journalctl", "-q", "-o", "cat", "_PID="+pid,
			"PGHA_COMPONENT=pgha", "PGHA_CHILD=patroni", "PRIORITY=6"); !strings.Contains(out, "took over a running child") {
			t.Errorf("the journal does not find a record by its fields after %s: %s", s.name, out)
		}
		if out := mustRun(ctx, t, primary, "journalctl", "-q", "-o", "cat", "_PID="+pid,
			"_TRANSPORT=stdout"); strings.Contains(out, "level=") {
			t.Errorf("the journal has the log a second time, as text:\n%s", out)
		}
		if d := cmp.Diff(before, managedPIDs(ctx, t, primary)); d != "" {
			t.Errorf("processes after %s (-before +after):\n%s", s.name, d)
		}
		cs.waitForAck(t, w)
	}
	cs.stopAndVerifyWrites(t, w) // allow errors: the freeze outlasted the write lease, even without a failover
}

func (cs *clusterSuite) testStopAndStart(t *testing.T) {
	ctx := timeoutContext(t, 6*time.Minute)
	primary, replica := cs.primaryAndReplica(t)
	w := cs.startWriter(t, replica, primary)
	before := countPostgresShutdowns(ctx, t, primary)

	start := time.Now()
	mustRun(ctx, t, primary, "systemctl", "stop", "pgha")
	t.Logf("the primary's unit stopped in %.1f s", time.Since(start).Seconds())
	if remaining := nodeProcesses(ctx, t, primary); len(remaining) > 0 {
		t.Errorf("running after the stop: %v", remaining)
	}
	if got := countPostgresShutdowns(ctx, t, primary); got.clean <= before.clean || got.crashed != before.crashed {
		t.Errorf("PostgreSQL's stops are %+v, were %+v: want a clean one more, and no crash", got, before)
	}
	checkSwitchedOver(ctx, t, primary, waitStatus(t, replica, "promoted", func(s api.Status) bool { return s.Leader == replica.Name() }))
	cs.waitForAck(t, w)
	if out := runLogged(ctx, t, primary, int(api.Unknown), "pgha", "status"); !strings.Contains(out, "systemctl start pgha") {
		t.Error("status where pgha is stopped does not say how to start it")
	}

	mustRun(ctx, t, primary, "systemctl", "start", "pgha")
	s := waitHealthy(t, cs.machines()...)
	if s.Leader != replica.Name() {
		t.Errorf("leader is %q after the old one came back, want %q", s.Leader, replica.Name())
	}
	// A switchover takes a second or two. Without it, the leader lock takes longer than this limit to expire.
	if gap, _, _ := testbed.LongestOutage(cs.stopAndVerifyWrites(t, w)); gap > 20*time.Second {
		t.Errorf("the stop cost %s without a write: the leadership was not handed over", gap)
	}
	if got := countPostgresShutdowns(ctx, t, primary); got.crashed != before.crashed {
		t.Errorf("PostgreSQL recovered from a crash after a clean stop")
	}
}

// checkSwitchedOver verifies that the former primary m stopped only after the new primary accepted writes.
func checkSwitchedOver(ctx context.Context, t *testing.T, m *machine.Machine, s api.Status) {
	t.Helper()
	if s.Leader == m.Name() || s.Leader == "" {
		t.Errorf("the primary is %q after %s was stopped", s.Leader, m.Name())
	}
	log := mustRun(ctx, t, m, "sh", "-c", "grep -h 'switchover before the stop' /var/log/pgha/pgha.log* | tail -n 6")
	if !strings.Contains(log, "accepts writes") {
		t.Errorf("%s has stopped before the hand-over was through:\n%s", m.Name(), log)
	}
}

func (cs *clusterSuite) testClusterPowerCut(t *testing.T) {
	ctx := timeoutContext(t, 6*time.Minute)
	primary, _ := cs.primaryAndReplica(t)
	before := countPostgresShutdowns(ctx, t, primary)
	w := cs.startWriter(t, cs.n1, cs.n2)
	for _, m := range cs.machines() {
		m.PowerOff()
	}
	for _, m := range cs.machines() {
		if err := m.PowerOn(ctx); err != nil {
			t.Fatal(err)
		}
	}
	waitHealthy(t, cs.machines()...)
	cs.waitForAck(t, w)
	cs.stopAndVerifyWrites(t, w)
	if after := countPostgresShutdowns(ctx, t, primary); after.crashed == before.crashed {
		t.Errorf("PostgreSQL on %s knows nothing of the power cut, so its log cannot tell a clean stop either", primary.Name())
	}
}
