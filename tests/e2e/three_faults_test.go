//go:build full

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
)

// replicaLost: the primary goes on without its replica's host, says that its
// promise does not hold meanwhile, and is whole again when the host returns.
func (c *trio) replicaLost(t *testing.T) {
	before := c.state(t)
	lost := replicaOf(api.Status{Leader: before.leader})
	w := c.writer(t, before.leader)
	skip := len(c.log(t, before.leader))
	if err := c.PowerOff(lost); err != nil {
		t.Fatal(err)
	}
	c.AwaitCommit(t, w)
	gap(t, "standby lost", w)
	c.said(t, before.leader, "a synchronous replica is lost", skip) // before PostgreSQL itself gives it up
	for _, h := range []string{before.leader, "witness"} {
		c.AwaitStatus(t, h, "the loss of "+lost+" to be told", func(s api.Status) bool { // with another that is late, in other words
			return s.Health == api.Degraded && s.Leader == before.leader && !trioMember(t, s, lost).Reachable && !s.Promise.Holds && !s.Survives &&
				s.Conditions.On(before.leader).Has(api.CodeNodeLossUncovered) && s.Conditions.On(lost).Has(api.CodeMemberUnreachable)
		})
		edge{t, c.Bed}.statusSays(h, int(api.Degraded))
	}
	// HAProxy notices the loss by its own checks.
	err := testbed.Until(within(t, trioWait), "the read-only port to lead to the primary, without a replica", func() error {
		conn, err := c.connect(t, before.leader, 5433, nil)
		if err == nil {
			err = conn.Ping(t.Context())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	if now := c.pids(t, before.leader); now.Postmaster != before.data[before.leader].Postmaster {
		t.Error("the primary's PostgreSQL was restarted")
	}
	c.crashedAlone(t, before)
	if err := c.PowerOn(t.Context(), lost); err != nil {
		t.Fatal(err)
	}
	s := c.AwaitHealthy(t)
	if m := trioMember(t, s, lost); s.Leader != before.leader || !m.Sync || m.Postgres != "replica" {
		t.Errorf("%s has not returned as synchronous replica of %s: %+v", lost, before.leader, m)
	}
	c.AwaitCommit(t, w)
}

// crashedAlone: without a standby, a PostgreSQL that crashes is started again where it is.
func (c *trio) crashedAlone(t *testing.T, before trioState) {
	t.Helper()
	w := c.writer(t, before.leader)
	old, skip := before.data[before.leader].Postmaster, len(c.log(t, before.leader))
	if err := c.Host(before.leader).Kill(old, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, before.leader, "PostgreSQL to be started again", func(s api.Status) bool {
		return s.Leader == before.leader && s.Gate != nil && s.Gate.Open && s.Gate.Owner == before.leader
	})
	c.AwaitCommit(t, w)
	gap(t, "PostgreSQL crashed, no replica", w)
	// Patroni goes on, unless a busy machine makes it so slow that the gate rightly starts another.
	now := c.pids(t, before.leader)
	helped := c.hasSaid(t, before.leader, "PostgreSQL has not been promoted within", skip)
	if now.Postmaster == old || now.Patroni != before.data[before.leader].Patroni && !helped {
		t.Errorf("on %s runs %+v, before %+v", before.leader, now, before.data[before.leader])
	}
}

// witnessLost: no client notices.
func (c *trio) witnessLost(t *testing.T) {
	before := c.state(t)
	w := c.writer(t, before.leader)
	far := c.writer(t, replicaOf(api.Status{Leader: before.leader}))
	if err := c.PowerOff("witness"); err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{"n1", "n2"} {
		c.AwaitStatus(t, h, "the loss of the witness to be told", func(s api.Status) bool {
			return s.Health == api.Degraded && s.Leader == before.leader && !trioMember(t, s, "witness").Reachable && s.Promise.Holds && !s.Survives &&
				s.Conditions.On("witness").Has(api.CodeMemberUnreachable)
		})
	}
	c.RequireNoClientErrors(t, w)
	c.RequireNoClientErrors(t, far)
	if err := c.PowerOn(t.Context(), "witness"); err != nil {
		t.Fatal(err)
	}
	c.sameReign(t, before)
	c.RequireNoClientErrors(t, w)
	c.RequireNoClientErrors(t, far)
}

// haproxyKilled: a node's HAProxy is started again, and nothing else is.
func (c *trio) haproxyKilled(t *testing.T) {
	before := c.state(t)
	hit := replicaOf(api.Status{Leader: before.leader})
	w := c.writer(t, hit)
	other := c.writer(t, before.leader)
	for _, pid := range append(before.data[hit].Workers, before.data[hit].HAProxy) {
		// The master takes its worker with it, and the other way round.
		if err := c.Host(hit).Kill(pid, syscall.SIGKILL); err != nil && !strings.Contains(err.Error(), "no such process") {
			t.Fatal(err)
		}
	}
	c.child(t, hit, "haproxy", "to be started again", func(k api.ChildReport) bool {
		return k.PID != before.data[hit].HAProxy && k.Restarts == 1
	})
	c.AwaitCommit(t, w)
	c.RequireNoClientErrors(t, other)
	now := c.sameReign(t, before)
	if !samePIDs(now.data[before.leader], before.data[before.leader]) {
		t.Errorf("on %s, where nothing was killed: %+v, before %+v", before.leader, now.data[before.leader], before.data[before.leader])
	}
	if now.data[hit].Patroni != before.data[hit].Patroni || now.data[hit].Postmaster != before.data[hit].Postmaster {
		t.Errorf("with HAProxy, something else was started again: %+v, before %+v", now.data[hit], before.data[hit])
	}
}

// patroniStopped: a Patroni that does nothing is as good as a dead one. It is replaced,
// and PostgreSQL does not notice.
func (c *trio) patroniStopped(t *testing.T) {
	before := c.state(t)
	replica := replicaOf(api.Status{Leader: before.leader})
	near, far := c.writer(t, before.leader), c.writer(t, replica)
	commit := c.session(t, replica)
	skip := len(c.log(t, before.leader))
	if err := c.Host(before.leader).Kill(before.data[before.leader].Patroni, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	c.child(t, before.leader, "patroni", "to be replaced", func(k api.ChildReport) bool {
		return k.PID != before.data[before.leader].Patroni
	})
	c.said(t, before.leader, "it has been stopped by a signal", skip)
	c.AwaitCommit(t, near)
	c.AwaitCommit(t, far)
	now := c.sameReign(t, before)
	got, want := now.data[before.leader], before.data[before.leader]
	want.Patroni = got.Patroni
	if !samePIDs(got, want) {
		t.Errorf("with Patroni, something else was replaced: %+v, before %+v", got, want)
	}
	if !samePIDs(now.data[replica], before.data[replica]) {
		t.Errorf("on %s, where nothing was wrong: %+v, before %+v", replica, now.data[replica], before.data[replica])
	}
	commit()
	c.RequireNoClientErrors(t, near)
	c.RequireNoClientErrors(t, far)
	gap(t, "Patroni stopped", near)
	// A new Patroni must not make commits wait for nobody.
	out, err := c.Pgha(t.Context(), before.leader, "psql", "-X", "-A", "-t", "-c", "SELECT sync_state FROM pg_stat_replication")
	if err != nil || strings.TrimSpace(out) != "sync" {
		t.Errorf("with a new Patroni the standby is %q, %v", out, err)
	}
}

// settingsCutOff: a Patroni that ends while it writes PostgreSQL's settings leaves a part
// of them, without the standby. Commits wait for it again all the same.
func (c *trio) settingsCutOff(t *testing.T) {
	leader := c.state(t).leader
	patroni, skip := c.pids(t, leader).Patroni, len(c.log(t, leader))
	if err := c.Host(leader).Kill(patroni, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(c.Host(leader).Path(edgeDataDir+"/postgresql.conf"), 0); err != nil {
		t.Fatal(err)
	}
	c.child(t, leader, "patroni", "to be replaced", func(k api.ChildReport) bool { return k.PID != patroni })
	c.said(t, leader, "could take over without them", skip)
	c.AwaitStatus(t, leader, "commits to wait for the replica", func(s api.Status) bool { return s.Promise.Holds })
}

func samePIDs(a, b trioPIDs) bool {
	return a.Patroni == b.Patroni && a.Postmaster == b.Postmaster && a.HAProxy == b.HAProxy && slices.Equal(a.Workers, b.Workers)
}

// reloads waits until HAProxy on both data nodes has been reloaded by what change
// does, and has no worker of before.
func (c *trio) reloads(t *testing.T, change func()) {
	t.Helper()
	before := map[string][]int{"n1": c.pids(t, "n1").Workers, "n2": c.pids(t, "n2").Workers}
	change()
	err := testbed.Until(within(t, trioWait), "HAProxy to be reloaded", func() error {
		for h, old := range before {
			if now := c.pids(t, h).Workers; len(now) != 1 || slices.Contains(old, now[0]) {
				return fmt.Errorf("on %s it has the workers %v, and had %v", h, now, old)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// daemonsKilled: what pgha started lives on without it, and is taken over by
// the next one; no client notices.
func (c *trio) daemonsKilled(t *testing.T) {
	// On a machine that is short of time pgha may start too late for the promise of the
	// profile fast, and the primary would rightly be replaced.
	c.reloads(t, func() { c.setProfile(t, "wide", 15*time.Second, 10, "20s") })
	before := c.state(t)
	replica := replicaOf(api.Status{Leader: before.leader})
	near, far := c.writer(t, before.leader), c.writer(t, replica)
	commit := c.session(t, before.leader)
	for _, h := range []string{before.leader, replica, "witness"} {
		if err := c.Kill(h); err != nil {
			t.Fatal(err)
		}
		c.AwaitCommit(t, near)
		c.AwaitCommit(t, far)
		if err := c.Run(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		if h != "witness" {
			for name, pid := range map[string]int{"patroni": before.data[h].Patroni, "haproxy": before.data[h].HAProxy} {
				k := c.child(t, h, name, "to be adopted", func(k api.ChildReport) bool { return k.Adopted })
				if k.PID != pid || k.Restarts != 0 {
					t.Errorf("%s of %s was not adopted but is %+v; it had pid %d", name, h, k, pid)
				}
			}
		}
		now := c.sameReign(t, before)
		for _, d := range []string{"n1", "n2"} {
			if !samePIDs(now.data[d], before.data[d]) {
				t.Errorf("after pgha was killed on %s, on %s runs %+v, before %+v", h, d, now.data[d], before.data[d])
			}
		}
	}
	commit()
	c.RequireNoClientErrors(t, near)
	c.RequireNoClientErrors(t, far)
	c.nothingLost(t) // which ends the sessions
	c.reloads(t, func() { c.setProfile(t, "fast", 2300*time.Millisecond, 5, "5s") })
}

// triangle: the data nodes lose each other, and both still see the witness.
// Whoever was the primary stays it, alone, and commits go on once the replica
// is known to be gone.
func (c *trio) triangle(t *testing.T) {
	before := c.state(t)
	c.witnessLeads(t, before.leader)
	r := c.record(t)
	w := c.writer(t, before.leader)
	if err := c.Lab.Cut("n1", "n2"); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "witness", "the replica to be given up", func(s api.Status) bool {
		return s.Health == api.Degraded && s.Leader == before.leader && !s.Promise.Holds
	})
	c.AwaitCommit(t, w)
	s := c.AwaitStatus(t, before.leader, "a status from the primary", func(s api.Status) bool { return s.Leader != "" })
	if m := trioMember(t, s, before.leader); s.Leader != before.leader || m.Timeline != before.timeline || s.Survives {
		t.Errorf("with the link cut: %s; %s", s.Verdict, testbed.FormatMembers(s))
	}
	if err := c.Lab.Heal("n1", "n2"); err != nil {
		t.Fatal(err)
	}
	c.sameReign(t, before)
	c.AwaitCommit(t, w)
	if got, want := r.reigns(t, turn{before.leader, before.timeline}), []turn{{before.leader, before.timeline}}; !slices.Equal(got, want) {
		t.Errorf("rows were taken by %v, want %v alone", got, want)
	}
}

// leaderLost: the replica takes over, the old leader returns as its replica.
func (c *trio) leaderLost(t *testing.T) {
	before := c.state(t)
	next := replicaOf(api.Status{Leader: before.leader})
	r := c.record(t)
	w := c.writer(t, before.leader, next)
	idle, err := c.connect(t, next, 5432, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.PowerOff(before.leader); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "witness", next+" to become the primary", func(s api.Status) bool { return s.Leader == next })
	c.AwaitCommit(t, w)
	if _, err := idle.Exec(within(t, trioWait), "SELECT 1"); err == nil || t.Context().Err() != nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a session to the lost primary has not ended: %v", err)
	}
	s := c.AwaitStatus(t, next, "a degraded cluster", func(s api.Status) bool { return s.Health == api.Degraded && s.Leader == next })
	if m := trioMember(t, s, next); m.Timeline != before.timeline+1 || s.Survives || s.Promise.Holds {
		t.Errorf("%s took over on timeline %d after %d; %s", next, m.Timeline, before.timeline, s.Verdict)
	}
	if err := c.PowerOn(t.Context(), before.leader); err != nil {
		t.Fatal(err)
	}
	s = c.AwaitHealthy(t)
	for _, h := range []string{"n1", "n2"} {
		if m := trioMember(t, s, h); m.Timeline != before.timeline+1 || (m.Postgres == "primary") != (h == next) {
			t.Errorf("after the return: %s is %+v", h, m)
		}
	}
	c.AwaitCommit(t, w)
	// The writer may go by way of the returned node as well.
	c.AwaitCommit(t, c.writer(t, before.leader))
	want := []turn{{before.leader, before.timeline}, {next, before.timeline + 1}}
	if got := r.reigns(t, want[1]); !slices.Equal(got, want) {
		t.Errorf("rows were taken by %v, want %v", got, want)
	}
}

// allLost: the power of the whole cluster fails, and returns.
func (c *trio) allLost(t *testing.T) {
	s := c.AwaitHealthy(t)
	r := c.record(t)
	w := c.writer(t, "n1", "n2")
	c.powerCycle(t, trioHosts...)
	c.AwaitHealthy(t)
	c.AwaitCommit(t, w)
	c.fromTo(t, r, s.Leader)
}

// fromTo checks who was the primary: the first one first, and in the end the
// one that is it now, by its timeline too.
func (c *trio) fromTo(t *testing.T, r *recorder, first string) {
	t.Helper()
	s := c.AwaitHealthy(t)
	now := turn{s.Leader, trioMember(t, s, s.Leader).Timeline}
	order := r.reigns(t, now)
	t.Logf("rows were taken by %v", order)
	if len(order) == 0 || order[0].host != first || order[len(order)-1] != now {
		t.Errorf("rows were taken by %v, but %s was the primary at first and %v is now", order, first, now)
	}
}

func (c *trio) powerCycle(t *testing.T, hosts ...string) {
	t.Helper()
	for _, h := range hosts {
		if err := c.PowerOff(h); err != nil {
			t.Fatal(err)
		}
	}
	for _, h := range hosts {
		if err := c.PowerOn(t.Context(), h); err != nil {
			t.Fatal(err)
		}
	}
}
