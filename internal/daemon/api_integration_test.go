//go:build integration || full

package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/tests/freeport"
	"pgha/tests/wait"
)

// opened is a data node that is not running: it has its files and no etcd.
func opened(t testing.TB) *Daemon {
	t.Helper()
	p, _ := founder(t)
	n, err := Open(Options{Paths: p, Log: discardLog()})
	if err != nil {
		t.Fatal(err)
	}
	useLoopback(t, n)
	return n
}

// useLoopback directs the daemon's requests to its own Patroni and API to closed local ports.
func useLoopback(t testing.TB, n *Daemon) {
	t.Helper()
	n.Config.Address = netip.MustParseAddr("127.0.0.1")
	n.Config.Ports.Patroni, n.Config.Ports.API = freeport.Next(t), freeport.Next(t)
}

func TestLocalAPI(t *testing.T) {
	wait.NoLeaks(t)
	n := opened(t)
	local := api.NewLocal(n.Paths)
	if _, err := local.Status(t.Context()); !errors.Is(err, api.ErrNotRunning) {
		t.Fatalf("without a daemon: %v", err)
	}
	write(t, n.Paths.Socket(), "") // of a daemon that died
	wait.Run(t, func(ctx context.Context) error { return n.Server.ServeLocal(ctx, n.endpoints()) })
	wait.Until(t, "the daemon answers", func() bool {
		_, err := local.Report(t.Context())
		return err == nil
	})
	if st, err := os.Stat(n.Paths.Socket()); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("the socket's mode is %v, %v", st.Mode(), err)
	}
	r, err := local.Report(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if r.Name != "n1" || r.PID != os.Getpid() || r.Waiting != "starting" || len(r.Certs) != 5 || len(r.Children) != 2 {
		t.Errorf("report is %+v", r)
	}
	s, err := local.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if s.Health != api.Unknown || s.SeenBy != "n1" || s.Cluster != "shop" {
		t.Errorf("status is %+v", s)
	}
	// Nothing that needs etcd waits for it.
	for what, f := range map[string]func() error{
		"create token": func() error {
			_, err := local.CreateToken(t.Context(), api.TokenRequest{Role: cluster.RoleData})
			return err
		},
		"tokens":  func() error { _, err := local.Tokens(t.Context()); return err },
		"revoke":  func() error { return local.RevokeToken(t.Context(), "a/b") },
		"members": func() error { _, err := local.MemberList(t.Context()); return err },
		"renew":   func() error { return local.RenewCertificates(t.Context()) },
	} {
		if err := f(); !errors.Is(err, cluster.ErrUnavailable) || !strings.Contains(err.Error(), "not ready: starting") {
			t.Errorf("%s: %v", what, err)
		}
	}
	err = local.Call(t.Context(), http.MethodPost, "/v1/tokens", map[string]string{"rolle": "data"}, nil)
	if !errors.Is(err, cluster.ErrBadRequest) || !strings.Contains(err.Error(), "rolle") {
		t.Errorf("an unknown field: %v", err)
	}
	if err := local.Call(t.Context(), http.MethodGet, "/v2/status", nil, nil); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("an unknown path: %v", err)
	}
}

// Over the network only the nodes of the roster may ask; anybody may say hello
// and try to join.
func TestRemoteAPI(t *testing.T) {
	n := opened(t)
	n.Config.Ports.API = 0
	stranger := opened(t) // of another cluster
	mine := n.Certs.ClientConfig(nil)
	admin, err := pki.NewReloader(n.PKI, pki.RoleAdmin, discardLog())
	if err != nil {
		t.Fatal(err)
	}
	pin, err := n.PKI.CACert()
	if err != nil {
		t.Fatal(err)
	}
	hash, err := pki.PinOf(pin)
	if err != nil {
		t.Fatal(err)
	}
	pinned := func(certs func(*tls.CertificateRequestInfo) (*tls.Certificate, error)) *tls.Config {
		c := pki.PinnedConfig(hash, n.State.ClusterID, nil)
		c.GetClientCertificate = certs
		return c
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", n.Certs.ServerConfig(tls.VerifyClientCertIfGiven))
	if err != nil {
		t.Fatal(err)
	}
	mux := n.Server.Remote(append(n.members.Endpoints(), node.Members.May("GET /v1/node", func(w http.ResponseWriter, r *http.Request) { api.Reply(w, "secret", nil) })))
	wait.Run(t, func(ctx context.Context) error { return api.Serve(ctx, l, mux, discardLog()) })

	for _, tc := range []struct {
		name    string
		conf    *tls.Config
		members []cluster.Member
		want    string // part of the error; "" = it is answered
	}{
		{"a member", pinned(mine.GetClientCertificate), roster(), ""},
		{"a member, before the roster is read", pinned(mine.GetClientCertificate), nil, ""},
		{"a host that was replaced by another of its name", pinned(mine.GetClientCertificate), joinedAgain(time.Hour), "this host was replaced"},
		{"a host whose clock was behind when it joined", pinned(mine.GetClientCertificate), joinedAgain(time.Minute), ""},
		{"a node that was removed", pinned(mine.GetClientCertificate), roster()[1:], `node \"n1\" is not a member`},
		{"no certificate", pinned(nil), roster(), "needs the certificate of a node"},
		{"the operator's certificate", pinned(admin.ClientConfig(nil).GetClientCertificate), roster(), "not of a node"},
		{"another cluster's node", pinned(stranger.Certs.ClientConfig(nil).GetClientCertificate), roster(), "bad certificate"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n.Remember(node.World{Members: tc.members})
			c := &http.Client{Transport: &http.Transport{TLSClientConfig: tc.conf, DisableKeepAlives: true}}
			var got string
			err := api.Call(t.Context(), c, http.MethodGet, "https://"+l.Addr().String()+"/v1/node", nil, &got)
			switch {
			case tc.want == "" && (err != nil || got != "secret"):
				t.Errorf("answer %q, %v", got, err)
			case tc.want != "" && (err == nil || got != ""):
				t.Errorf("answer %q, %v", got, err)
			case tc.want == "bad certificate":
				// What TLS says depends on who notices first.
			case tc.want != "" && !strings.Contains(err.Error(), strings.ReplaceAll(tc.want, `\`, "")):
				t.Errorf("error %q does not say %q", err, tc.want)
			}
		})
	}
	t.Run("hello without etcd", func(t *testing.T) {
		c := &http.Client{Transport: &http.Transport{TLSClientConfig: pinned(nil), DisableKeepAlives: true}}
		err := api.Call(t.Context(), c, http.MethodGet, "https://"+l.Addr().String()+cluster.PathHello, nil, nil)
		if !errors.Is(err, cluster.ErrUnavailable) {
			t.Errorf("error %v", err)
		}
	})
}

// joinedAgain is the roster with an n1 that has joined a while from now.
func joinedAgain(d time.Duration) []cluster.Member {
	out := slices.Clone(roster())
	out[0].JoinedAt = time.Now().Add(d)
	return out
}

// A second daemon would take the socket and the children of the first.
func TestOneDaemon(t *testing.T) {
	n := opened(t)
	unlock, err := config.LockDaemon(n.Paths)
	if err != nil {
		t.Fatal(err)
	}
	err = n.Run(t.Context())
	if want := fmt.Sprintf("runs on this host already (pid %d)", os.Getpid()); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a second daemon: %v", err)
	}
	unlock()
	unlock, err = config.LockDaemon(n.Paths)
	if err != nil {
		t.Fatalf("after the first: %v", err)
	}
	unlock()
}

// A node without etcd leaves the host as it is.
func TestReconcileKnowsNothing(t *testing.T) {
	n := opened(t)
	before := files(t, n.Paths)
	n.reconcile(t.Context())
	if diff := cmp.Diff(before, files(t, n.Paths)); diff != "" {
		t.Errorf("files (-before +after):\n%s", diff)
	}
	if p := n.Problems(); len(p) > 0 {
		t.Errorf("problems: %v", p)
	}
}

// What needs etcd's client says so when the member has just ended.
func TestEtcdGone(t *testing.T) {
	n := opened(t)
	if _, err := n.Etcd(); !errors.Is(err, cluster.ErrUnavailable) {
		t.Errorf("client: %v", err)
	}
	if err := n.found(t.Context()); !errors.Is(err, cluster.ErrUnavailable) {
		t.Errorf("found: %v", err)
	}
	if _, err := n.members.AddLearner(t.Context(), "https://10.0.0.2:2380"); err == nil {
		t.Error("a learner was added")
	}
}

func TestMarkFounded(t *testing.T) {
	n := opened(t)
	if !n.etcdConfig(nil).Bootstrap {
		t.Error("a founder does not begin the cluster")
	}
	for range 2 {
		if err := n.markFounded(); err != nil {
			t.Fatal(err)
		}
	}
	if s, err := config.LoadState(n.Paths); err != nil || !s.Founded {
		t.Errorf("state is %+v, %v", s, err)
	}
	n.Remember(node.World{Members: roster()})
	c := n.etcdConfig(nil)
	if c.Bootstrap {
		t.Error("a cluster that exists would be begun again")
	}
	want := map[string]string{"n1": "https://10.0.0.1:2380", "n2": "https://10.0.0.2:2380", "w": "https://10.0.0.3:2380"}
	if diff := cmp.Diff(want, c.InitialCluster); diff != "" {
		t.Errorf("whom a lost member asks (-want +got):\n%s", diff)
	}
	if len(n.State.InitialCluster) != 1 {
		t.Errorf("the state was changed: %v", n.State.InitialCluster)
	}
}

func TestAdmit(t *testing.T) {
	n := opened(t)
	n.Remember(node.World{Members: roster()[:1:1]})
	before := n.World()
	n.members.Admit(roster()[1])
	n.members.Admit(roster()[1])
	if got := len(n.World().Members); got != 2 {
		t.Errorf("%d members, want 2", got)
	}
	if len(before.Members) != 1 {
		t.Error("an earlier snapshot has changed")
	}
	select {
	case <-n.Woken():
	default:
		t.Error("the reconciler was not woken")
	}
}
