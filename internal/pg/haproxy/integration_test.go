//go:build integration || full

package haproxy

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"pgha/tests/kit/freeport"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testpki"
	"pgha/tests/kit/wait"
)

var discard = log.New(io.Discard, "", 0)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// startProxyWithPair starts HAProxy in front of a primary n1 and a replica n2.
func startProxyWithPair(t *testing.T) (p *proxy, ca *testpki.Dir, n1, n2 *fakeNode) {
	t.Helper()
	dir, uid, gid := newDir(t)
	ca = testpki.NewDir(t, dir)
	n1, n2 = newFakeNode(t, ca, "n1", "n1"), newFakeNode(t, ca, "n2", "n2")
	n1.role.Store(rolePrimary)
	n2.role.Store(roleReplica)
	p = newProxy(t, ca, dir, uid, gid, n1, n2)
	p.waitStatus(t, map[string]bool{"be_primary/n1": true, "be_primary/n2": false, "be_ro/n1": false, "be_ro/n2": true})
	return p, ca, n1, n2
}

// reload applies p.conf and preserves the server states.
func (p *proxy) reload(t *testing.T) {
	t.Helper()
	p.writeConfig(t)
	must.Succeed(t, p.runtime.SaveState(t.Context(), p.conf.withDefaults().StateFile, p.conf.Servers))
	must.Succeed(t, p.master.Reload(t.Context()))
}

// startPooledProxy is startProxyWithPair with a pooler in front of the primary.
func startPooledProxy(t *testing.T, maxConn int) (p *proxy, pooler net.Listener) {
	t.Helper()
	p, _, _, _ = startProxyWithPair(t)
	p.conf.Pooler, p.conf.Pooled, p.conf.MaxConn = freeport.Next(t), true, maxConn
	pooler = startEchoServer(t, fmt.Sprintf("127.0.0.2:%d", p.conf.Pooler), "pooler")
	p.reload(t)
	p.waitStatus(t, map[string]bool{"be_pool/pgbouncer": true, "be_primary/n1": true})
	return p, pooler
}

func TestClientLimitSparesPoolerAndProbes(t *testing.T) {
	t.Parallel()
	p, _ := startPooledProxy(t, 10)
	for range 10 {
		openSession(t, p.conf.Ports.ReadWrite)
	}
	if s := openSession(t, p.conf.Pooler); s.node != "n1" {
		t.Errorf("the pooler's way leads to %s", s.node)
	}
	if code := p.health(t, "/lb"); code != 200 {
		t.Errorf("/lb %d", code)
	}
	s, err := p.runtime.Stat(t.Context())
	must.Succeed(t, err)
	for _, f := range s.Proxies {
		if limit := map[string]int{FrontendReadWrite: 10, FrontendReadOnly: 10}[f.Name]; limit != 0 && f.SessionsMax != limit {
			t.Errorf("%s takes %d clients, want %d", f.Name, f.SessionsMax, limit)
		}
	}
}

func TestCheckVerifiesNodeName(t *testing.T) {
	t.Parallel()
	dir, uid, gid := newDir(t)
	ca := testpki.NewDir(t, dir)
	n1, n2 := newFakeNode(t, ca, "n1", "n1"), newFakeNode(t, ca, "n2", "n1")
	n1.role.Store(rolePrimary)
	n2.role.Store(roleReplica)
	p := newProxy(t, ca, dir, uid, gid, n1, n2)
	p.waitStatus(t, map[string]bool{"be_primary/n1": true, "be_ro/n2": false})
	wait.ForSuccess(t, "a check of n2 that ends in time", func(ctx context.Context) error {
		stats, err := p.runtime.ShowStat(ctx)
		if err != nil {
			return err
		}
		for _, s := range stats {
			if s.Backend == BackendReadOnly && s.Server == "n2" && (s.Up || !strings.Contains(s.CheckMessage, "certificate")) {
				return fmt.Errorf("n2 is not down for its certificate: %+v", s)
			}
		}
		return nil
	})
}

func TestStatusPage(t *testing.T) {
	t.Parallel()
	p, ca, _, _ := startProxyWithPair(t)
	cfg := ca.ClientTLS(t, "")
	base := fmt.Sprintf("https://127.0.0.1:%d", p.conf.Ports.Stats)
	for _, path := range []string{"/", "/metrics", "/;csv"} {
		if code, body, _ := p.get(t, base+path, cfg, "", ""); code != 401 || strings.Contains(body, "be_rw") {
			t.Errorf("%s without a password: %d", path, code)
		}
		if code, _, _ := p.get(t, base+path, cfg, statusUser, "wrong"); code != 401 {
			t.Errorf("%s with a wrong password: %d", path, code)
		}
		code, body, _ := p.get(t, base+path, cfg, statusUser, statusPassword)
		if code != 200 || !strings.Contains(body, "be_rw") || strings.Contains(body, "2.6.") && path == "/" {
			t.Errorf("%s with the password: %d, %.200s", path, code, body)
		}
	}
	resp, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/", p.conf.Ports.Stats))
	if err == nil {
		resp.Body.Close()
		t.Errorf("the status page answers without TLS: %d", resp.StatusCode)
	}
}

// TestRouting checks both client ports before and after the nodes exchange their roles.
// TestRoutingFollowsPatroni covers the states in between, which last for a limited time.
func TestRouting(t *testing.T) {
	t.Parallel()
	p, _, n1, n2 := startProxyWithPair(t)
	expect := func(primary, replica string) {
		t.Helper()
		rw, ro := openSession(t, p.conf.Ports.ReadWrite), openSession(t, p.conf.Ports.ReadOnly)
		if rw.node != primary || ro.node != replica {
			t.Fatalf("read-write went to %s and read-only to %s, want %s and %s", rw.node, ro.node, primary, replica)
		}
		must.Succeed(t, rw.echo())
		must.Succeed(t, ro.echo())
	}
	expect("n1", "n2")
	n1.role.Store(roleReplica)
	n2.role.Store(rolePrimary)
	p.waitStatus(t, map[string]bool{"be_primary/n1": false, "be_primary/n2": true, "be_ro/n1": true, "be_ro/n2": false})
	expect("n2", "n1")
}
