//go:build full

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab"
	"pgha/internal/lab/testbed"
)

// gap prints the longest time without a commit that a writer has seen.
func gap(t *testing.T, what string, w *testbed.Writer) {
	t.Helper()
	longest, _, _ := testbed.LongestOutage(w.Writes())
	t.Logf("%s: the longest gap was %s, with %d errors", what, longest.Round(time.Millisecond), len(testbed.Failed(w.Writes())))
}

// said waits until a host's log says text, behind the first skip bytes.
func (c *trio) said(t *testing.T, host, text string, skip int) {
	t.Helper()
	err := testbed.Until(within(t, trioWait), fmt.Sprintf("%s to say %q", host, text), func() error {
		if c.hasSaid(t, host, text, skip) {
			return nil
		}
		return fmt.Errorf("it has not")
	})
	if err != nil {
		t.Fatal(err)
	}
}

// hasSaid says whether a host's log has the text after its first skip bytes.
func (c *trio) hasSaid(t *testing.T, host, text string, skip int) bool {
	t.Helper()
	all := c.log(t, host)
	return strings.Contains(all[min(skip, len(all)):], text)
}

func (c *trio) log(t *testing.T, host string) string {
	t.Helper()
	data, err := os.ReadFile(c.Host(host).Path("/var/log/pgha/pgha.log"))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func isPostgres(p lab.Proc) bool { return p.Comm == "postgres" }

// signalAll signals processes of PostgreSQL, and fails if there are none.
func (c *trio) signalAll(t *testing.T, host string, sig syscall.Signal, match func(lab.Proc) bool) {
	t.Helper()
	if n, err := c.Host(host).SignalAll(match, sig); err != nil || n == 0 {
		t.Fatalf("signal %d processes on %s: %v", n, host, err)
	}
}

// profileChanged: all timers of all nodes follow, and no client notices.
func (c *trio) profileChanged(t *testing.T) {
	before := c.state(t)
	near, far := c.writer(t, before.leader), c.writer(t, replicaOf(api.Status{Leader: before.leader}))
	commit := c.session(t, "n1")
	if _, err := c.Pgha(t.Context(), "n1", "config", "set", "profile=slow"); err == nil || !strings.Contains(err.Error(), "use one of fast, instant, steady, wide") {
		t.Errorf("an unknown profile: %v", err)
	}
	for _, p := range []struct {
		name        string
		promise     time.Duration
		loop        int
		replication string
	}{
		{"wide", 15 * time.Second, 10, "20s"},
		{"steady", 6 * time.Second, 5, "10s"},
		{"fast", 2300 * time.Millisecond, 5, "5s"},
	} {
		c.setProfile(t, p.name, p.promise, p.loop, p.replication)
		c.AwaitCommit(t, near)
		c.AwaitCommit(t, far)
	}
	now := c.sameReign(t, before)
	for _, h := range []string{"n1", "n2"} {
		if now.data[h].Postmaster != before.data[h].Postmaster || now.data[h].Patroni != before.data[h].Patroni {
			t.Errorf("on %s something was restarted: %+v, before %+v", h, now.data[h], before.data[h])
		}
	}
	commit()
	c.RequireNoClientErrors(t, near)
	c.RequireNoClientErrors(t, far)
	gap(t, "profiles changed", near)
}

// setProfile changes the profile of timers, and waits until it is in force.
func (c *trio) setProfile(t *testing.T, name string, promise time.Duration, loop int, replication string) {
	t.Helper()
	if _, err := c.Pgha(t.Context(), "n2", "config", "set", "profile="+name); err != nil {
		t.Fatal(err)
	}
	if out, err := c.Pgha(t.Context(), "n1", "config", "get", "profile"); err != nil || strings.TrimSpace(out) != name {
		t.Errorf("config get: %q, %v, want %q", out, err, name)
	}
	err := testbed.Until(within(t, trioWait), "profile "+name+" everywhere", func() error { return c.profileIs(t.Context(), name, promise, loop, replication) })
	if err != nil {
		t.Fatal(err)
	}
}

func (c *trio) profileIs(ctx context.Context, name string, promise time.Duration, loop int, replication string) error {
	s, err := c.Status(ctx, "n1")
	if err != nil {
		return err
	}
	if s.Gate == nil || s.Gate.Promise != promise {
		return fmt.Errorf("the gate is %+v, want a promise of %s", s.Gate, promise)
	}
	for _, h := range []string{"n1", "n2"} {
		out, err := c.Pgha(ctx, h, "psql", "-X", "-A", "-t", "-c", "SELECT setting || unit FROM pg_settings WHERE name = 'wal_sender_timeout'")
		if err != nil {
			return err
		}
		if got, err := time.ParseDuration(strings.TrimSpace(out)); err != nil || got.String() != replication {
			return fmt.Errorf("wal_sender_timeout on %s is %q, want %s", h, out, replication)
		}
	}
	out, err := c.Host("n1").Run(ctx, "patronictl", "-c", "/var/lib/pgha/patroni/patroni.yml", "show-config") // it is the cluster's
	if err == nil && !strings.Contains("\n"+out, fmt.Sprintf("\nloop_wait: %d\n", loop)) {
		err = fmt.Errorf("Patroni has %s", out)
	}
	return err
}

// postgresCrashed: with a standby that has everything, a crash is a failover.
func (c *trio) postgresCrashed(t *testing.T) {
	before := c.state(t)
	next := replicaOf(api.Status{Leader: before.leader})
	w := c.writer(t, next)
	if err := c.Host(before.leader).Kill(before.data[before.leader].Postmaster, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "witness", next+" to lead", func(s api.Status) bool { return s.Leader == next })
	c.AwaitCommit(t, w)
	s := c.AwaitHealthy(t)
	gap(t, "PostgreSQL crashed", w)
	if s.Leader != next {
		t.Errorf("the primary is %s, want %s", s.Leader, next)
	}
}

// postgresHung: a primary that answers nobody is handed over, and the old one,
// which hears nothing either, becomes a replica without help.
func (c *trio) postgresHung(t *testing.T) {
	before := c.state(t)
	next := replicaOf(api.Status{Leader: before.leader})
	w := c.writer(t, next)
	skip := len(c.log(t, before.leader))
	c.signalAll(t, before.leader, syscall.SIGSTOP, isPostgres)
	c.AwaitStatus(t, "witness", next+" to lead", func(s api.Status) bool { return s.Leader == next })
	c.AwaitCommit(t, w)
	gap(t, "PostgreSQL hung", w)
	c.said(t, before.leader, "killing PostgreSQL", skip)
	s := c.AwaitHealthy(t)
	if m := trioMember(t, s, before.leader); s.Leader != next || m.Postgres != "replica" || !m.Sync {
		t.Errorf("%s has not become a replica of %s: %+v", before.leader, next, m)
	}
}

// fill leaves so many bytes on the disk of a host's PostgreSQL, and returns a
// function that gives the room back.
func (c *trio) fill(t *testing.T, host string, leave int) (empty func()) {
	t.Helper()
	const dir = "/var/lib/pgha/postgres"
	script := fmt.Sprintf(`cd %s; free=$(df --output=avail -B1 . | tail -1); fallocate -l $((free - %d)) ballast`, dir, max(leave, 16<<20))
	if leave == 0 { // the file system needs some for itself: to the last byte
		script += "; cat /dev/zero >> ballast; true"
	}
	if _, err := c.Host(host).Run(t.Context(), "sh", "-c", script); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(filepath.Join(c.Host(host).Path(dir), "ballast")); err != nil {
			t.Fatal(err)
		}
	}
}

// diskFills: the primary moves to where there is room, once.
func (c *trio) diskFills(t *testing.T) {
	before := c.state(t)
	next := replicaOf(api.Status{Leader: before.leader})
	w := c.writer(t, next)
	empty := c.fill(t, before.leader, 56<<20)
	c.AwaitStatus(t, "witness", next+" to lead", func(s api.Status) bool {
		return s.Leader == next && slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == before.leader && m.Postgres == "replica" })
	})
	c.AwaitCommit(t, w)
	gap(t, "disk filling up", w)
	empty()
	if s := c.AwaitHealthy(t); s.Leader != next {
		t.Errorf("the primary is %s, want %s", s.Leader, next)
	}
}

// diskFull: a PostgreSQL that ends for want of room, with nobody to hand over to,
// is not started over and over; the node says what to do, and goes on by itself
// when that was done.
func (c *trio) diskFull(t *testing.T) {
	before := c.state(t)
	other := replicaOf(api.Status{Leader: before.leader})
	w := c.writer(t, before.leader)
	if err := c.PowerOff(other); err != nil {
		t.Fatal(err)
	}
	c.AwaitCommit(t, w)
	empty := c.fill(t, before.leader, 0)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { // so that there is WAL to write
		for ctx.Err() == nil {
			_, err := c.Pgha(ctx, before.leader, "psql", "-X", "-q", "-c", "SELECT pg_logical_emit_message(true, 'fill', repeat('x', 1000000)) FROM generate_series(1, 40)")
			if err != nil { // it is full, or starting
				select {
				case <-ctx.Done():
				case <-time.After(time.Second):
				}
			}
		}
	})
	c.AwaitStatus(t, "witness", before.leader+" to say that its disk is full", func(s api.Status) bool {
		return s.Conditions.On(before.leader).Has(api.CodeDiskFull)
	})
	stop()
	wg.Wait()
	empty()
	c.AwaitCommit(t, w)
	if err := c.PowerOn(t.Context(), other); err != nil {
		t.Fatal(err)
	}
	if s := c.AwaitHealthy(t); s.Leader != before.leader {
		t.Errorf("the primary is %s, was %s", s.Leader, before.leader)
	}
}

// replicaFull: where a replica's own data fills its disk, pgha holds its Patroni, and has the
// data deleted all the same.
func (c *trio) replicaFull(t *testing.T) {
	before := c.state(t)
	replica := replicaOf(api.Status{Leader: before.leader})
	w := c.writer(t, before.leader)
	c.fill(t, replica, 0)
	if _, err := c.Host(replica).Run(t.Context(), "mv", "/var/lib/pgha/postgres/ballast", "/var/lib/pgha/postgres/15/data/"); err != nil {
		t.Fatal(err)
	}
	// It may have ended for want of room before.
	if err := c.Host(replica).Kill(before.data[replica].Postmaster, syscall.SIGKILL); err != nil && !strings.Contains(err.Error(), "no such process") {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "witness", replica+" to say that its disk is full", func(s api.Status) bool {
		return s.Conditions.On(replica).Has(api.CodeDiskFull)
	})
	if _, err := c.Pgha(within(t, trioWait), before.leader, "reinit", "--yes", "--discard", replica); err != nil {
		t.Fatal(err)
	}
	c.AwaitCommit(t, w)
	if s := c.AwaitHealthy(t); s.Leader != before.leader {
		t.Errorf("the primary is %s, was %s", s.Leader, before.leader)
	}
}
