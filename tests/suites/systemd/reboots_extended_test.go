//go:build full && extended

package systemd_test

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

func TestHostReboots(t *testing.T) {
	cs := &clusterSuite{}
	runScenarios(t, cs.boot, []scenario{
		{"reboots", cs.ensureSettled, cs.testRollingReboot},
		{"power cut of the primary", cs.ensureSettled, cs.testPrimaryPowerCut},
	})
}

// testRollingReboot reboots each host, as for an OS update, and waits for a healthy cluster in between. A primary must switch over first.
func (cs *clusterSuite) testRollingReboot(t *testing.T) {
	ctx := timeoutContext(t, 10*time.Minute)
	primary, replica := cs.primaryAndReplica(t)
	for _, m := range []*machine.Machine{primary, replica, cs.witness} {
		var before shutdownCounts
		if m != cs.witness {
			before = countPostgresShutdowns(ctx, t, m)
		}
		leader := waitHealthy(t, cs.witness).Leader
		expiries := cs.countLeaseExpiries(t)
		w := cs.startWriter(t, primary, replica)
		start := time.Now()
		if err := m.Reboot(ctx); err != nil {
			t.Fatal(err)
		}
		t.Logf("%s rebooted in %.1f s", m.Name(), time.Since(start).Seconds())
		s := waitHealthy(t, cs.machines()...)
		cs.waitForAck(t, w)
		w.WaitLateAttempts()
		failed := testbed.Failed(cs.stopAndVerifyWrites(t, w))
		if m == cs.witness {
			// Without a third voter, the write lease may lapse briefly on a busy machine.
			if len(failed) > 0 && cs.countLeaseExpiries(t) == expiries {
				t.Errorf("the witness's reboot cost clients %d errors, the first: %v", len(failed), failed[0].Err)
			}
			continue
		}
		if leader != m.Name() {
			t.Errorf("the primary is %q before the reboot of %s: the one before it has not handed over", leader, m.Name())
		} else {
			checkSwitchedOver(ctx, t, m, s)
		}
		if got := countPostgresShutdowns(ctx, t, m); got.clean <= before.clean || got.crashed != before.crashed {
			t.Errorf("PostgreSQL's stops on %s are %+v, were %+v: want a clean one more, and no crash", m.Name(), got, before)
		}
	}
}

func (cs *clusterSuite) testPrimaryPowerCut(t *testing.T) {
	ctx := timeoutContext(t, 6*time.Minute)
	primary, replica := cs.primaryAndReplica(t)
	w := cs.startWriter(t, primary, replica)
	primary.PowerOff()
	waitStatus(t, replica, "promoted", func(s api.Status) bool { return s.Leader == replica.Name() })
	cs.waitForAck(t, w)
	if err := primary.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}
	if s := waitHealthy(t, cs.machines()...); s.Leader != replica.Name() {
		t.Errorf("leader is %q after the old one came back, want %q", s.Leader, replica.Name())
	}
	cs.stopAndVerifyWrites(t, w)
}

// countLeaseExpiries returns how often a primary's write lease has expired, which clients may notice.
func (cs *clusterSuite) countLeaseExpiries(t *testing.T) (count uint64) {
	t.Helper()
	for _, m := range []*machine.Machine{cs.n1, cs.n2} {
		l, err := localClient(m)
		if err != nil {
			t.Fatal(err)
		}
		r, err := l.Report(timeoutContext(t, 5*time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		count += r.Gate.Fenced
	}
	return count
}
