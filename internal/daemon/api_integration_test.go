//go:build integration || full

package daemon

import (
	"context"
	"crypto/tls"
	"errors"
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
	"pgha/tests/kit/freeport"
	"pgha/tests/kit/wait"
)

// openTestDaemon returns a data node that has its files but is not running and has no etcd.
func openTestDaemon(t testing.TB) *Daemon {
	t.Helper()
	p, _ := initNodeFiles(t)
	n, err := Open(Options{Paths: p, Log: discardLog()})
	if err != nil {
		t.Fatal(err)
	}
	useLoopback(t, n)
	n.assemble()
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
	n := openTestDaemon(t)
	local := api.NewLocal(n.Paths)
	if _, err := local.Status(t.Context()); !errors.Is(err, api.ErrNotRunning) {
		t.Fatalf("without a daemon: %v", err)
	}
	writeFile(t, n.Paths.Socket(), "") // left by a dead daemon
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
	// Requests that need etcd fail instead of waiting for it.
	for name, f := range map[string]func() error{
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
			t.Errorf("%s: %v", name, err)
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

// Only members may use the network API, but hello and join are open to all.
func TestRemoteAPI(t *testing.T) {
	n := openTestDaemon(t)
	n.Config.Ports.API = 0
	foreign := openTestDaemon(t) // of another cluster
	nodeTLS := n.Certs.ClientConfig(nil)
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
	mux := n.Server.RemoteHandler(append(n.members.Feature().Endpoints,
		node.Members.Allow("GET /v1/node", func(w http.ResponseWriter, r *http.Request) { api.Reply(w, "secret", nil) })))
	wait.Run(t, func(ctx context.Context) error { return api.Serve(ctx, l, mux, discardLog()) })

	for _, tc := range []struct {
		name    string
		conf    *tls.Config
		members []cluster.Member
		want    string // error substring; "" for success
	}{
		{"a member", pinned(nodeTLS.GetClientCertificate), testMembers(), ""},
		{"a member, before the roster is read", pinned(nodeTLS.GetClientCertificate), nil, ""},
		{"a host that was replaced by another of its name", pinned(nodeTLS.GetClientCertificate),
			membersAfterRejoin(time.Hour), "this host was replaced"},
		{"a host whose clock was behind when it joined", pinned(nodeTLS.GetClientCertificate), membersAfterRejoin(time.Minute), ""},
		{"a node that was removed", pinned(nodeTLS.GetClientCertificate), testMembers()[1:], `node \"n1\" is not a member`},
		{"no certificate", pinned(nil), testMembers(), "needs the certificate of a node"},
		{"the operator's certificate", pinned(admin.ClientConfig(nil).GetClientCertificate), testMembers(), "not a node"},
		{"another cluster's node", pinned(foreign.Certs.ClientConfig(nil).GetClientCertificate), testMembers(), "bad certificate"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n.SetWorld(node.World{Members: tc.members})
			c := &http.Client{Transport: &http.Transport{TLSClientConfig: tc.conf, DisableKeepAlives: true}}
			var got string
			err := api.Call(t.Context(), c, http.MethodGet, "https://"+l.Addr().String()+"/v1/node", nil, &got)
			switch {
			case tc.want == "" && (err != nil || got != "secret"):
				t.Errorf("answer %q, %v", got, err)
			case tc.want != "" && (err == nil || got != ""):
				t.Errorf("answer %q, %v", got, err)
			case tc.want == "bad certificate":
				// The TLS error depends on which side notices first.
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

// membersAfterRejoin returns the test members with n1's join time d from now.
func membersAfterRejoin(d time.Duration) []cluster.Member {
	out := slices.Clone(testMembers())
	out[0].JoinedAt = time.Now().Add(d)
	return out
}

func TestReconcileWithoutEtcdChangesNothing(t *testing.T) {
	n := openTestDaemon(t)
	before := fileHashes(t, n.Paths)
	n.reconcile(t.Context())
	if diff := cmp.Diff(before, fileHashes(t, n.Paths)); diff != "" {
		t.Errorf("files (-before +after):\n%s", diff)
	}
	if p := n.Problems(); len(p) > 0 {
		t.Errorf("problems: %v", p)
	}
}

func TestCallsFailAfterEtcdStops(t *testing.T) {
	n := openTestDaemon(t)
	if _, err := n.Etcd(); !errors.Is(err, cluster.ErrUnavailable) {
		t.Errorf("client: %v", err)
	}
	if err := n.etcd.Bootstrap(t.Context()); !errors.Is(err, cluster.ErrUnavailable) {
		t.Errorf("found: %v", err)
	}
	if _, err := n.members.AddLearner(t.Context(), "https://10.0.0.2:2380"); err == nil {
		t.Error("a learner was added")
	}
}

func TestMarkBootstrapped(t *testing.T) {
	n := openTestDaemon(t)
	if !n.etcd.ServerConfig(nil).Bootstrap {
		t.Error("a founder does not begin the cluster")
	}
	for range 2 {
		if err := n.etcd.MarkBootstrapped(); err != nil {
			t.Fatal(err)
		}
	}
	if s, err := config.LoadState(n.Paths); err != nil || !s.Bootstrapped {
		t.Errorf("state is %+v, %v", s, err)
	}
	n.SetWorld(node.World{Members: testMembers()})
	c := n.etcd.ServerConfig(nil)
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

func TestAdmitAddsMemberOnce(t *testing.T) {
	n := openTestDaemon(t)
	n.SetWorld(node.World{Members: testMembers()[:1:1]})
	before := n.World()
	n.members.Admit(testMembers()[1])
	n.members.Admit(testMembers()[1])
	if got := len(n.World().Members); got != 2 {
		t.Errorf("%d members, want 2", got)
	}
	if len(before.Members) != 1 {
		t.Error("an earlier snapshot has changed")
	}
	select {
	case <-n.Wakeups():
	default:
		t.Error("the reconciler was not woken")
	}
}
