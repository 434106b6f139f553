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
	"pgha/internal/lab/testbed"
	"pgha/tests/systemd/machine"
)

// restarts ends the primary's daemon in every way that is no stop. PostgreSQL
// and its clients must not notice, unless the daemon is away for longer than its
// promise, as systemd's watchdog takes to notice a frozen one: then the replica
// may take over.
func (j *journey) restarts(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	p, replica := j.primary(t)
	w := j.writer(t, p, replica)
	before := children(ctx, t, p)
	pid := show(ctx, t, p, "MainPID")
	for _, s := range []struct {
		name    string
		do      []string
		result  string // why systemd started it again; "" for by hand
		restart int
	}{
		{"restart", []string{"systemctl", "restart", "pgha"}, "", 0},
		{"kill -9", []string{"sh", "-c", "kill -9 $(systemctl show --value --property=MainPID pgha)"}, "signal", 1},
		{"freeze", []string{"sh", "-c", "kill -STOP $(systemctl show --value --property=MainPID pgha)"}, "watchdog", 2},
	} {
		must(ctx, t, p, s.do...)
		err := testbed.Until(ctx, "a new daemon after "+s.name, func() error {
			now, state := show(ctx, t, p, "MainPID"), show(ctx, t, p, "ActiveState")
			if now == pid || now == "0" || state != "active" {
				return fmt.Errorf("main process was %s, is %s, unit is %s", pid, now, state)
			}
			pid = now
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := show(ctx, t, p, "NRestarts"); got != fmt.Sprint(s.restart) {
			t.Errorf("systemd has restarted it %s times after %s, want %d", got, s.name, s.restart)
		}
		if s.result != "" { // grep fails where there is none
			must(ctx, t, p, "journalctl", "-q", "-u", "pgha", "--grep", "Failed with result '"+s.result+"'")
		}
		if leader := waitHealthy(t, p, j.w).Leader; leader != p.Name() {
			t.Logf("after %s %s is the primary", s.name, leader)
			if s.name == "restart" {
				t.Error("a planned restart has cost the primary its role")
			}
			j.check(t, w)
			return
		}
		adopted := must(ctx, t, p, "journalctl", "-q", "-o", "cat", "-u", "pgha", "_PID="+pid, "--grep", "took over a running child")
		for _, child := range []string{"child=patroni", "child=haproxy"} {
			if !strings.Contains(adopted, child) {
				t.Errorf("%s was not taken over after %s: %s", child, s.name, adopted)
			}
		}
		// With its fields, and once.
		if out := must(ctx, t, p, "journalctl", "-q", "-o", "cat", "_PID="+pid, "PGHA_COMPONENT=pgha", "PGHA_CHILD=patroni", "PRIORITY=6"); !strings.Contains(out, "took over a running child") {
			t.Errorf("the journal does not find a record by its fields after %s: %s", s.name, out)
		}
		if out := must(ctx, t, p, "journalctl", "-q", "-o", "cat", "_PID="+pid, "_TRANSPORT=stdout"); strings.Contains(out, "level=") {
			t.Errorf("the journal has the log a second time, as text:\n%s", out)
		}
		if d := cmp.Diff(before, children(ctx, t, p)); d != "" {
			t.Errorf("processes after %s (-before +after):\n%s", s.name, d)
		}
		j.ack(t, w)
	}
	j.check(t, w) // the frozen one was away for longer than its promise, though nobody took over
}

func (j *journey) stopAndStart(t *testing.T) {
	ctx := within(t, 6*time.Minute)
	p, replica := j.primary(t)
	w := j.writer(t, replica, p)
	before := postgresStops(ctx, t, p)

	start := time.Now()
	must(ctx, t, p, "systemctl", "stop", "pgha")
	t.Logf("the primary's unit stopped in %.1f s", time.Since(start).Seconds())
	if left := ours(ctx, t, p); len(left) > 0 {
		t.Errorf("running after the stop: %v", left)
	}
	if got := postgresStops(ctx, t, p); got.clean <= before.clean || got.crashed != before.crashed {
		t.Errorf("PostgreSQL's stops are %+v, were %+v: want a clean one more, and no crash", got, before)
	}
	handedOver(ctx, t, p, waitStatus(t, replica, "promoted", func(s api.Status) bool { return s.Leader == replica.Name() }))
	j.ack(t, w)
	if out := enter(ctx, t, p, int(api.Unknown), "pgha", "status"); !strings.Contains(out, "systemctl start pgha") {
		t.Error("status where pgha is stopped does not say how to start it")
	}

	must(ctx, t, p, "systemctl", "start", "pgha")
	s := waitHealthy(t, j.all()...)
	if s.Leader != replica.Name() {
		t.Errorf("leader is %q after the old one came back, want %q", s.Leader, replica.Name())
	}
	// A leadership that is not handed over takes longer than this to expire, and
	// one that is goes over within a second or two.
	if gap, _, _ := testbed.LongestOutage(j.check(t, w)); gap > 20*time.Second {
		t.Errorf("the stop cost %s without a write: the leadership was not handed over", gap)
	}
	if got := postgresStops(ctx, t, p); got.crashed != before.crashed {
		t.Errorf("PostgreSQL recovered from a crash after a clean stop")
	}
}

// reboots is the update of the operating system: each host reboots once, and the
// next one when status is healthy again. A data node that is the primary hands
// over first.
func (j *journey) reboots(t *testing.T) {
	ctx := within(t, 10*time.Minute)
	p, replica := j.primary(t)
	for _, m := range []*machine.Machine{p, replica, j.w} {
		var before stops
		if m != j.w {
			before = postgresStops(ctx, t, m)
		}
		leader := waitHealthy(t, j.w).Leader
		fenced := j.fenced(t)
		w := j.writer(t, p, replica)
		start := time.Now()
		if err := m.Reboot(ctx); err != nil {
			t.Fatal(err)
		}
		t.Logf("%s rebooted in %.1f s", m.Name(), time.Since(start).Seconds())
		s := waitHealthy(t, j.all()...)
		j.ack(t, w)
		w.WaitLateAttempts()
		failed := testbed.Failed(j.check(t, w))
		if m == j.w {
			// Without a third voter, a busy machine may keep the primary from its promise for a moment.
			if len(failed) > 0 && j.fenced(t) == fenced {
				t.Errorf("the witness's reboot cost clients %d errors, the first: %v", len(failed), failed[0].Err)
			}
			continue
		}
		if leader != m.Name() {
			t.Errorf("the primary is %q before the reboot of %s: the one before it has not handed over", leader, m.Name())
		} else {
			handedOver(ctx, t, m, s)
		}
		if got := postgresStops(ctx, t, m); got.clean <= before.clean || got.crashed != before.crashed {
			t.Errorf("PostgreSQL's stops on %s are %+v, were %+v: want a clean one more, and no crash", m.Name(), got, before)
		}
	}
}

// fenced is how often the promise of a primary has run out, which its clients may notice.
func (j *journey) fenced(t *testing.T) (times uint64) {
	t.Helper()
	for _, m := range []*machine.Machine{j.n1, j.n2} {
		l, err := local(m)
		if err != nil {
			t.Fatal(err)
		}
		r, err := l.Report(within(t, 5*time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		times += r.Gate.Fenced
	}
	return times
}

// handedOver checks that a machine that was the primary has handed over before it
// stopped, and that the other one took writes before.
func handedOver(ctx context.Context, t *testing.T, m *machine.Machine, s api.Status) {
	t.Helper()
	if s.Leader == m.Name() || s.Leader == "" {
		t.Errorf("the primary is %q after %s was stopped", s.Leader, m.Name())
	}
	log := must(ctx, t, m, "sh", "-c", "grep -h 'hand-over before the stop' /var/log/pgha/pgha.log* | tail -n 6")
	if !strings.Contains(log, "takes writes") {
		t.Errorf("%s has stopped before the hand-over was through:\n%s", m.Name(), log)
	}
}

func (j *journey) powerCut(t *testing.T) {
	ctx := within(t, 6*time.Minute)
	p, replica := j.primary(t)
	w := j.writer(t, p, replica)
	p.PowerOff()
	waitStatus(t, replica, "promoted", func(s api.Status) bool { return s.Leader == replica.Name() })
	j.ack(t, w)
	if err := p.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}
	if s := waitHealthy(t, j.all()...); s.Leader != replica.Name() {
		t.Errorf("leader is %q after the old one came back, want %q", s.Leader, replica.Name())
	}
	j.check(t, w)
}

func (j *journey) powerCutOfAll(t *testing.T) {
	ctx := within(t, 6*time.Minute)
	p, _ := j.primary(t)
	before := postgresStops(ctx, t, p)
	w := j.writer(t, j.n1, j.n2)
	for _, m := range j.all() {
		m.PowerOff()
	}
	for _, m := range j.all() {
		if err := m.PowerOn(ctx); err != nil {
			t.Fatal(err)
		}
	}
	waitHealthy(t, j.all()...)
	j.ack(t, w)
	j.check(t, w)
	if after := postgresStops(ctx, t, p); after.crashed == before.crashed {
		t.Errorf("PostgreSQL on %s knows nothing of the power cut, so its log cannot tell a clean stop either", p.Name())
	}
}
