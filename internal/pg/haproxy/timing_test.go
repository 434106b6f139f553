//go:build full

package haproxy

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestRoutingFollowsPatroni(t *testing.T) {
	p, _, n1, n2 := startProxyWithPair(t)
	p.conf.Patient = true // otherwise the steps without a primary must finish in 15 s
	p.reload(t)
	rw, ro := openSession(t, p.conf.Ports.ReadWrite), openSession(t, p.conf.Ports.ReadOnly)
	if rw.node != "n1" || ro.node != "n2" {
		t.Fatalf("read-write went to %s, read-only to %s", rw.node, ro.node)
	}
	must.Succeed(t, rw.echo())
	must.Succeed(t, ro.echo())
	if a, b, c := p.health(t, "/rw"), p.health(t, "/ro"), p.health(t, "/"); a != 200 || b != 200 || c != 404 {
		t.Errorf("health: /rw %d, /ro %d, / %d", a, b, c)
	}

	// The replica goes down: its sessions are closed, and reads go to the primary.
	n2.role.Store(roleNone)
	p.waitStatus(t, map[string]bool{"be_ro/n1": false, "be_ro/n2": false})
	if err := ro.echo(); err == nil {
		t.Error("a session to a replica that is down lives on")
	}
	must.Succeed(t, rw.echo())
	if s := openSession(t, p.conf.Ports.ReadOnly); s.node != "n1" {
		t.Errorf("without a replica, read-only went to %s", s.node)
	}
	if code := p.health(t, "/ro"); code != 200 {
		t.Errorf("health without a replica: /ro %d", code)
	}

	// There is no primary.
	n1.role.Store(roleNone)
	p.waitStatus(t, map[string]bool{"be_primary/n1": false, "be_primary/n2": false})
	must.Succeed(t, rw.echo()) // only Patroni may be down; PostgreSQL closes its own sessions
	results := dialAsync(t, p.conf.Ports.ReadWrite, p.conf.Ports.ReadWrite, p.conf.Ports.ReadOnly)
	if a, b := p.health(t, "/rw"), p.health(t, "/ro"); a != 503 || b != 503 {
		t.Errorf("health without a primary: /rw %d, /ro %d", a, b)
	}
	// A load balancer keeps sending clients, and they wait.
	if a, b := p.health(t, "/lb"), p.health(t, "/lb/ro"); a != 200 || b != 200 {
		t.Errorf("health without a primary: /lb %d, /lb/ro %d", a, b)
	}

	// n2 holds the leader key but is not promoted yet.
	n2.role.Store(rolePromoting)
	checksBefore := n2.primaryChecks.Load()
	wait.ForSuccess(t, "more checks than make a primary", func(context.Context) error {
		if n := n2.primaryChecks.Load() - checksBefore; n < 4 {
			return fmt.Errorf("there were %d", n)
		}
		return nil
	})
	if code := p.health(t, "/rw"); code != 503 {
		t.Errorf("health before the promotion: /rw %d", code)
	}

	// n2 is promoted.
	n2.role.Store(rolePrimary)
	n1.role.Store(roleReplica)
	p.waitStatus(t, map[string]bool{"be_primary/n1": false, "be_primary/n2": true, "be_ro/n1": true, "be_ro/n2": false})
	if got := results(); got != "n2 n2 n2" {
		t.Errorf("sessions that were begun without a primary went to %q", got)
	}
	must.Succeed(t, p.runtime.ShutdownSessions(t.Context(), BackendReadWrite, "n1"))
	if err := rw.echo(); err == nil {
		t.Error("a session to the old primary lives on")
	}
	rw, ro = openSession(t, p.conf.Ports.ReadWrite), openSession(t, p.conf.Ports.ReadOnly)
	if rw.node != "n2" || ro.node != "n1" {
		t.Errorf("after the change, read-write went to %s, read-only to %s", rw.node, ro.node)
	}

	// Both nodes claim to be primary.
	n1.role.Store(rolePrimary)
	p.waitStatus(t, map[string]bool{"be_primary/n1": true, "be_primary/n2": true})
	if s, err := dialPort(p.conf.Ports.ReadWrite); err == nil {
		t.Errorf("between two primaries, read-write went to %s", s.node)
	}
	if code := p.health(t, "/rw"); code != 503 {
		t.Errorf("health between two primaries: /rw %d", code)
	}

	// This node's pgha stops responding, and HAProxy keeps serving.
	if code := p.health(t, "/live"); code != 200 {
		t.Errorf("/live %d", code)
	}
	n1.stalled.Store(true)
	p.waitStatus(t, map[string]bool{"be_live/pgha": false, "be_primary/n1": false, "be_primary/n2": true})
	if a, b := p.health(t, "/live"), p.health(t, "/rw"); a != 503 || b != 200 {
		t.Errorf("health without pgha: /live %d, /rw %d", a, b)
	}
}

// TestHealthFailsAfterGracePeriod leaves the cluster without a primary for longer than clients wait.
func TestHealthFailsAfterGracePeriod(t *testing.T) {
	p, _, n1, n2 := startProxyWithPair(t)
	n1.role.Store(roleNone)
	lostAt := time.Now()
	wait.ForSuccess(t, "a load balancer to be told", func(context.Context) error {
		if code := p.health(t, "/lb"); code != 503 {
			return fmt.Errorf("/lb %d", code)
		}
		return nil
	})
	if d := time.Since(lostAt); d < 10*time.Second {
		t.Errorf("a load balancer takes the node out after %s", d)
	}
	if a, b := p.health(t, "/rw"), p.health(t, "/lb/ro"); a != 503 || b != 200 {
		t.Errorf("with a replica alone: /rw %d, /lb/ro %d", a, b)
	}
	n2.role.Store(rolePrimary)
	p.waitStatus(t, map[string]bool{"be_primary/n2": true})
	if code := p.health(t, "/lb"); code != 200 {
		t.Errorf("with the next primary: /lb %d", code)
	}
}

// TestPoolerOutage checks that clients wait for a restarting pooler and bypass a dead pooler.
func TestPoolerOutage(t *testing.T) {
	p, pooler := startPooledProxy(t, 0)
	must.Succeed(t, pooler.Close())
	stoppedAt := time.Now()
	results := dialAsync(t, slices.Repeat([]uint16{p.conf.Ports.ReadWrite}, 50)...)
	wait.ForSuccess(t, "a second without a pooler", func(ctx context.Context) error {
		s, err := p.runtime.Stat(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(s.Proxies, func(p ProxyStat) bool { return p.Name == FrontendReadWrite })
		if n, d := s.Proxies[i].Sessions, time.Since(stoppedAt); n < 50 || d < time.Second {
			return fmt.Errorf("%d clients wait after %s", n, d)
		}
		return nil
	})
	pooler = startEchoServer(t, pooler.Addr().String(), "pooler")
	if got := results(); strings.Count(got, "pooler") != 50 {
		t.Errorf("sessions that were begun while the pooler was away for a second went to %q", got)
	}
	must.Succeed(t, pooler.Close())
	if s := openSession(t, p.conf.Ports.ReadWrite); s.node != "n1" {
		t.Errorf("without a pooler, a session went to %s", s.node)
	}
	startEchoServer(t, pooler.Addr().String(), "pooler")
	p.waitStatus(t, map[string]bool{"be_pool/pgbouncer": true})
	if s := openSession(t, p.conf.Ports.ReadWrite); s.node != "pooler" {
		t.Errorf("with the pooler back, a session went to %s", s.node)
	}
}

// dialAsync opens a session on each port. The returned function waits for them and lists the nodes that answered.
func dialAsync(t *testing.T, ports ...uint16) func() string {
	t.Helper()
	answers := make(chan string, len(ports))
	for _, port := range ports {
		go func() {
			s, err := dialPort(port)
			if err != nil {
				answers <- err.Error()
				return
			}
			_ = s.Close()
			answers <- s.node
		}()
	}
	return func() string {
		var got []string
		for range ports {
			got = append(got, <-answers)
		}
		return strings.Join(got, " ")
	}
}

func TestReplaceCertificates(t *testing.T) {
	p, ca, n1, n2 := startProxyWithPair(t)
	ctx := t.Context()
	session := openSession(t, p.conf.Ports.ReadWrite)
	workers, err := p.master.Workers(ctx)
	must.Succeed(t, err)

	cert := func(bundle string) ([]byte, string) {
		t.Helper()
		data, err := os.ReadFile(bundle)
		must.Succeed(t, err)
		pair := ca.ClientTLS(t, bundle).Certificates[0]
		return data, pair.Leaf.SerialNumber.String()
	}
	data, serial := cert(ca.WriteBundle(t, "stats2.pem", "patroni", p.uid, p.gid, "status", "127.0.0.1"))
	must.Succeed(t, p.runtime.SetCert(ctx, p.conf.StatsBundle, data))
	url := fmt.Sprintf("https://127.0.0.1:%d/", p.conf.Ports.Stats)
	if _, _, leaf := p.get(t, url, ca.ClientTLS(t, ""), statusUser, statusPassword); leaf.SerialNumber.String() != serial {
		t.Error("the status page has the old certificate")
	}

	data, serial = cert(ca.WriteBundle(t, "haproxy2.pem", "patroni", p.uid, p.gid, "haproxy", "127.0.0.1"))
	must.Succeed(t, p.runtime.SetCert(ctx, p.conf.Bundle, data))
	for _, n := range []*fakeNode{n1, n2} {
		wait.ForSuccess(t, "checks with the new certificate", func(context.Context) error {
			if got := n.clientSerial.Load(); got != serial {
				return fmt.Errorf("certificate %s, want %s", got, serial)
			}
			return nil
		})
	}
	p.waitStatus(t, map[string]bool{"be_primary/n1": true, "be_ro/n2": true})
	must.Succeed(t, session.echo())

	// Invalid certificates are rejected and do not block the next valid certificate.
	block, _ := pem.Decode(data)
	for name, bad := range map[string][]byte{"garbage": []byte("garbage"), "a key alone": pem.EncodeToMemory(block)} {
		if err := p.runtime.SetCert(ctx, p.conf.StatsBundle, bad); err == nil {
			t.Errorf("%s is taken for a certificate", name)
		}
	}
	if err := p.runtime.SetCert(ctx, "/nonexistent.pem", data); err == nil {
		t.Error("a certificate that is not in use can be replaced")
	}
	must.Succeed(t, p.runtime.SetCert(ctx, p.conf.StatsBundle, data))

	after, err := p.master.Workers(ctx)
	must.Succeed(t, err)
	if len(after) != 1 || after[0] != workers[0] {
		t.Errorf("workers were %+v and are %+v", workers, after)
	}
}

func TestReload(t *testing.T) {
	p, ca, n1, n2 := startProxyWithPair(t)
	ctx := t.Context()
	s := openSession(t, p.conf.Ports.ReadWrite)

	// With stalled checks, the new worker has only the saved state.
	joined := newFakeNode(t, ca, "n3", "n3")
	p.conf.Servers = append(p.conf.Servers, joined.Server)
	p.writeConfig(t)
	must.Succeed(t, p.runtime.SaveState(ctx, p.conf.withDefaults().StateFile, p.conf.Servers))
	for _, n := range []*fakeNode{n1, n2, joined} {
		n.stalled.Store(true)
	}
	must.Succeed(t, p.master.Reload(ctx))
	if s := openSession(t, p.conf.Ports.ReadWrite); s.node != "n1" {
		t.Errorf("before any check, a new session went to %s", s.node)
	}
	stats, err := p.runtime.ShowStat(ctx)
	must.Succeed(t, err)
	for _, s := range stats {
		if s.Backend == BackendPrimary && s.Server != "n1" && s.Up {
			t.Errorf("after a reload, the replica %s counts as primary", s.Server)
		}
	}
	n1.stalled.Store(false)
	n2.stalled.Store(false)
	must.Succeed(t, s.echo())

	// Reload by signal.
	before, err := p.master.Workers(ctx)
	must.Succeed(t, err)
	must.Succeed(t, p.cmd.Process.Signal(syscall.SIGUSR2))
	wait.ForSuccess(t, "another worker", func(ctx context.Context) error {
		current, err := p.master.Workers(ctx)
		if err != nil {
			return err
		}
		for _, w := range current {
			if !w.Old && w.PID != before[0].PID {
				return nil
			}
		}
		return fmt.Errorf("workers are %+v", current)
	})
	p.waitStatus(t, map[string]bool{"be_primary/n1": true, "be_primary/n2": false})
	must.Succeed(t, s.echo())
	if s := openSession(t, p.conf.Ports.ReadWrite); s.node != "n1" {
		t.Errorf("a new session went to %s", s.node)
	}

	good, err := os.ReadFile(p.file)
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(p.file, append(good, "nonsense here\n"...), 0o600))
	for range 2 {
		if err := p.master.Reload(ctx); !errors.Is(err, ErrReloadFailed) {
			t.Errorf("a broken file gives %v", err)
		}
	}
	must.Succeed(t, s.echo())
	if s := openSession(t, p.conf.Ports.ReadWrite); s.node != "n1" {
		t.Errorf("a new session went to %s", s.node)
	}
	must.Succeed(t, os.WriteFile(p.file, good, 0o600))
	must.Succeed(t, p.master.Reload(ctx))
	must.Succeed(t, s.echo())
}

func TestRuntimeServers(t *testing.T) {
	p, _, n1, n2 := startProxyWithPair(t)
	ctx := t.Context()
	s := openSession(t, p.conf.Ports.ReadWrite)
	must.Succeed(t, p.runtime.ShutdownSessions(ctx, BackendReadWrite, "n1"))
	if err := s.echo(); err == nil {
		t.Error("a session outlives ShutdownSessions")
	}

	// The switch must work without the checks, so stall them.
	n1.stalled.Store(true)
	n2.stalled.Store(true)
	for _, owner := range []string{"n1", "n2", "n1"} {
		must.Succeed(t, p.runtime.RouteWrites(ctx, owner, true, []string{map[string]string{"n1": "n2", "n2": "n1"}[owner]}))
		if s := openSession(t, p.conf.Ports.ReadWrite); s.node != owner {
			t.Errorf("led to %s, read-write went to %s", owner, s.node)
		}
	}
	if err := p.runtime.RouteWrites(ctx, "n1", true, []string{"n9", "n2"}); !errors.Is(err, ErrNoServer) {
		t.Errorf("leading away from a server that HAProxy does not know: %v", err)
	}
	if s := openSession(t, p.conf.Ports.ReadWrite); s.node != "n1" {
		t.Errorf("led to n1 beside an unknown server, read-write went to %s", s.node)
	}
	must.Succeed(t, p.runtime.RouteWrites(ctx, "n2", false, []string{"n1"}))
	results := dialAsync(t, p.conf.Ports.ReadWrite)
	must.Succeed(t, p.runtime.RouteWrites(ctx, "n2", true, []string{"n1"}))
	if got := results(); got != "n2" {
		t.Errorf("a session that was begun before n2 was open went to %q", got)
	}

	for name, err := range map[string]error{
		"leading to nobody":  p.runtime.RouteWrites(ctx, "n9", true, []string{"n1"}),
		"an unknown server":  p.runtime.ShutdownSessions(ctx, BackendReadWrite, "n9"),
		"an unknown backend": p.runtime.ShutdownSessions(ctx, "be_x", "n1"),
		"two commands":       p.runtime.ShutdownSessions(ctx, BackendReadWrite, "n1; show info"),
		"a missing socket":   Runtime{p.dir + "/none"}.ShutdownSessions(ctx, BackendReadWrite, "n1"),
	} {
		if err == nil {
			t.Errorf("%s gives no error", name)
		}
	}
	info, err := p.runtime.Info(ctx)
	if err != nil || info["Name"] != "HAProxy" || info["node"] != "n1" {
		t.Errorf("info: %v, %v", info, err)
	}
}
