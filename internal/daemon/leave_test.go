//go:build full

package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/member"
	"pgha/internal/pg/patroni"
	"pgha/tests/freeport"
	"pgha/tests/wait"
)

// leaving is a node, n1, whose etcd has three voters that all run here. n4 is a
// learner that has never started.
type leaving struct {
	t       *testing.T
	n       *Daemon
	servers map[string]*embedded.Server
}

func newLeaving(t *testing.T) leaving {
	t.Helper()
	wait.NoLeaks(t)
	n := opened(t)
	l := leaving{t, n, map[string]*embedded.Server{}}
	initial := map[string]string{}
	ctx := l.long()
	for _, name := range []string{"n1", "n2", "n3"} {
		m := l.member(name)
		if name != "n1" {
			_, _, err := l.servers["n1"].AddLearner(ctx, m.PeerURL())
			l.must(err)
		}
		bundle := n.PKI.BundlePath(pki.RoleNode)
		srv, err := embedded.Start(ctx, embedded.Config{
			Name: name, DataDir: filepath.Join(t.TempDir(), "etcd"), PeerURL: m.PeerURL(),
			CertFile: bundle, KeyFile: bundle, CAFile: n.PKI.CAPath(), Token: n.State.ClusterID,
			InitialCluster: initial, Bootstrap: name == "n1", WALSegmentBytes: 1 << 20, Log: discardLog(),
		})
		l.must(err)
		t.Cleanup(srv.Stop)
		l.servers[name] = srv
		initial[name] = m.PeerURL()
		l.must(srv.WaitReady(ctx)) // the next one may ask this one who is there
		if name == "n1" {
			n.setEtcd(srv)
			n.Config.Ports = m.Ports
			l.must(n.found(ctx))
		} else {
			l.must(storeOf(l.t, l.n).PutMember(ctx, m))
		}
	}
	for _, name := range []string{"n2", "n3"} {
		l.must(l.servers["n1"].Promote(ctx, l.id(name)))
	}
	m := l.member("n4")
	_, _, err := l.servers["n1"].AddLearner(ctx, m.PeerURL())
	l.must(err)
	l.must(storeOf(l.t, l.n).PutMember(ctx, m))
	return l
}

func (l leaving) long() context.Context {
	ctx, cancel := context.WithTimeout(l.t.Context(), 2*time.Minute)
	l.t.Cleanup(cancel)
	return ctx
}

func (l leaving) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// member is the roster's entry of a node on a free port.
func (l leaving) member(name string) cluster.Member {
	l.t.Helper()
	m := l.n.self()
	m.Name, m.Ports = name, cluster.DefaultPorts()
	m.Ports.EtcdPeer = freeport.Next(l.t)
	return m
}

// id is the etcd member of a node that runs.
func (l leaving) id(name string) uint64 {
	l.t.Helper()
	st, err := l.servers[name].Status(l.long())
	l.must(err)
	return st.MemberID
}

// answers makes n1 see that nodes answer.
func (l leaving) answers(names ...string) {
	heard := map[string]api.Report{"n1": {}, "n2": {}, "n3": {}, "n4": {}} // long ago
	for _, name := range names {
		// For the rest of the test: nobody asks here again.
		heard[name] = api.Report{At: time.Now().Add(time.Hour), Etcd: api.EtcdReport{MemberID: l.id(name)}}
	}
	l.n.Peers.Heard(heard)
}

// known lists whom etcd and the roster have, learners with a question mark.
func (l leaving) known() string {
	l.t.Helper()
	roster, _, err := storeOf(l.t, l.n).Members(l.long())
	l.must(err)
	st, err := l.servers["n1"].Status(l.long())
	l.must(err)
	var entries, members []string
	for _, m := range roster {
		entries = append(entries, m.Name)
		for _, e := range st.Members {
			switch {
			case e.PeerURL != m.PeerURL():
			case e.Learner:
				members = append(members, m.Name+"?")
			default:
				members = append(members, m.Name)
			}
		}
	}
	if len(members) != len(st.Members) {
		l.t.Errorf("etcd has %d members, %v of them are on the node list", len(st.Members), members)
	}
	return strings.Join(entries, " ") + ", etcd " + strings.Join(members, " ")
}

func TestTakeOut(t *testing.T) {
	l := newLeaving(t)
	const all = "n1 n2 n3 n4, etcd n1 n2 n3 n4?"
	refused := func(name string, id uint64, want string) {
		t.Helper()
		err := l.n.members.TakeOut(l.long(), member.Departure{Name: name, Member: id})
		if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), want) {
			t.Errorf("take out %s: %v, want %q", name, err, want)
		}
		if got := l.known(); got != all {
			t.Errorf("a refusal has left %q", got)
		}
	}
	l.answers("n2", "n3")
	refused("n1", 0, "another member has to")
	refused("n2", l.id("n3"), "it has joined again")
	l.n.holds.End()
	refused("n2", 0, "another member has to")
	l.n.holds.Resume()
	l.answers("n2") // and n3 is away
	refused("n2", l.id("n2"), "only 2 of 3 voters answer")
	l.answers()
	refused("n2", l.id("n2"), "only 1 of 3 voters answer")

	// A learner is of no account for the quorum.
	store := storeOf(l.t, l.n)
	settings, rev, err := store.Settings(l.long())
	l.must(err)
	settings.Nodes = map[string]cluster.NodeSettings{"n4": {Memory: "4GB"}}
	l.must(store.PutSettings(l.long(), settings, rev))
	for range 2 { // repeatable
		l.must(l.n.members.TakeOut(l.long(), member.Departure{Name: "n4"}))
	}
	if settings, _, err = store.Settings(l.long()); err != nil || len(settings.Nodes) != 0 {
		t.Errorf("the next n4 would have the settings %+v, %v", settings.Nodes, err)
	}
	if got, want := l.known(), "n1 n2 n3, etcd n1 n2 n3"; got != want {
		t.Errorf("without n4: %q, want %q", got, want)
	}
	lock := func(node string) {
		t.Helper()
		_, err := l.servers["n1"].Client().Put(l.long(), ops.LockKey(l.n.Node), `{"kind":"leave","node":"`+node+`"}`)
		l.must(err)
	}
	locked := func() bool {
		t.Helper()
		r, err := l.servers["n1"].Client().Get(l.long(), ops.LockKey(l.n.Node))
		l.must(err)
		return len(r.Kvs) > 0
	}
	lock("n2")
	// A leader that leaves hands over first; a member that does not answer may
	// be taken out as long as the rest does.
	id := l.id("n2")
	l.must(l.servers["n1"].MoveLeader(l.long(), id))
	l.answers("n3")
	for range 2 {
		l.must(l.n.members.TakeOut(l.long(), member.Departure{Name: "n2", Member: id, By: "root@n1", Why: "a test"}))
	}
	if got, want := l.known(), "n1 n3, etcd n1 n3"; got != want {
		t.Errorf("without n2: %q, want %q", got, want)
	}
	<-l.servers["n2"].Done()
	if err := l.servers["n2"].Err(); !errors.Is(err, embedded.ErrRemoved) {
		t.Errorf("n2 has ended with %v", err)
	}
	if st, err := l.servers["n1"].Status(l.long()); err != nil || !st.IsLeader {
		t.Errorf("n1 does not lead etcd: %+v, %v", st, err)
	}

	if locked() {
		t.Error("nobody could end the lock of n2's operation any more")
	}
	lock("n1")
	// It is remembered as what it was, once, and what it could come back with is gone.
	former, err := store.Former(l.long())
	l.must(err)
	if len(former) != 2 || former[0].Name != "n2" || former[0].MemberID != id || former[0].By != "root@n1" || former[0].Why != "a test" || former[1].Name != "n4" {
		t.Errorf("the former members are %+v", former)
	}
	for _, tc := range []struct {
		name    string
		id      uint64
		removed bool
	}{{"n2", id, true}, {"n2", 0, true}, {"n3", l.id("n3"), false}, {"n3", 0, false}, {"gone", 7, true}} {
		was, err := l.n.standing.Of(l.long(), tc.name, tc.id)
		l.must(err)
		if removed := was != nil; removed != tc.removed {
			t.Errorf("%s with member %x was removed: %t, want %t", tc.name, tc.id, removed, tc.removed)
		}
	}

	// Half of the work was done by a member that died.
	id = l.id("n3")
	l.must(l.servers["n1"].Remove(l.long(), id))
	l.must(l.n.members.TakeOut(l.long(), member.Departure{Name: "n3", Member: id, By: "root@n1", Why: "a test"}))
	if got, want := l.known(), "n1, etcd n1"; got != want {
		t.Errorf("without n3: %q, want %q", got, want)
	}
	if !locked() {
		t.Error("an operation of n1 has lost its lock")
	}
}

// A leader that leaves is relieved by the member that takes it out, which then leads and
// would like nothing better than to give the leadership back.
func TestTakeOutBesidePlacement(t *testing.T) {
	l := newLeaving(t)
	n1, id := l.servers["n1"], l.id("n2")
	best := api.Report{Etcd: api.EtcdReport{MemberID: id, HasLeader: true, Applied: math.MaxUint32}}
	n2 := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { api.Reply(w, best, nil) }))
	n2.TLS = l.n.Certs.ServerConfig(tls.NoClientCert)
	n2.StartTLS()
	defer n2.Close()
	roster, _, err := storeOf(t, l.n).Members(l.long())
	l.must(err)
	roster[1].Ports.API = netip.MustParseAddrPort(n2.Listener.Addr().String()).Port()
	l.n.Remember(node.World{Members: roster, Viewed: true, View: patroni.ClusterView{Leader: "n1"}})
	l.answers("n3")
	var placed atomic.Bool
	wait.Run(t, func(ctx context.Context) error {
		for node.Sleep(ctx, 5*time.Millisecond) {
			st, err := n1.Status(ctx)
			if err != nil || !st.IsLeader {
				placed.Store(st.LeaderID == id)
				continue
			}
			for i, m := range st.Members {
				if m.ID != id {
					st.Members[i].ClientURL = "https://127.0.0.1:2379" // n2 alone looks like a witness
				}
			}
			l.n.Peers.Ask(ctx, roster[1:2])
			_ = (&duties{n: l.n}).placement(ctx, n1, st) // it fails once n2 is out
		}
		return nil
	})
	wait.Until(t, "the leadership is placed on n2", func() bool {
		if st, err := l.servers["n3"].Status(l.long()); err == nil && st.IsLeader { // a busy machine has elections
			_ = n1.MoveLeader(l.long(), l.id("n1"))
		}
		return placed.Load()
	})
	l.must(l.n.members.TakeOut(l.long(), member.Departure{Name: "n2", Member: id}))
	if got, want := l.known(), "n1 n3 n4, etcd n1 n3 n4?"; got != want {
		t.Errorf("without n2: %q, want %q", got, want)
	}
}

// The primary has a replication slot for who joins, and must know whose it was.
func TestDropAbandoned(t *testing.T) {
	l := newLeaving(t)
	store := storeOf(t, l.n)
	l.must(store.UpdateMember(l.long(), "n4", func(m *cluster.Member) error { m.State = cluster.StateJoining; return nil }))
	st, err := l.servers["n1"].Status(l.long())
	l.must(err)
	d := duties{n: l.n}
	l.must(d.dropAbandoned(l.long(), l.servers["n1"], store, st, time.Now().Add(cluster.AbandonAfter+time.Minute)))
	if got, want := l.known(), "n1 n2 n3, etcd n1 n2 n3"; got != want {
		t.Errorf("without n4: %q, want %q", got, want)
	}
	former, err := store.Former(l.long())
	l.must(err)
	if w := (node.World{Former: former}); !w.FormerSlots(nil)["n4"] {
		t.Errorf("n4's slot is taken for somebody else's: %+v", former)
	}
}

// Whom the certificate names is taken out, and nobody else.
func TestMemberLeaveAPI(t *testing.T) {
	l := newLeaving(t)
	ca, err := l.n.secrets.CA()
	l.must(err)
	as := func(name string, role pki.Role) *http.Client {
		t.Helper()
		key, csr, err := pki.NewKeyAndCSR(string(role))
		l.must(err)
		m := l.member(name)
		cert, err := ca.Sign(csr, cluster.LeafSpecs(l.n.State.Identity(), m, nil, testSettings)[role], time.Now())
		l.must(err)
		pair, err := tls.X509KeyPair(cert, key)
		l.must(err)
		conf := l.n.Certs.ClientConfig(l.n.IsPeer)
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		return &http.Client{Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}}
	}
	stranger := as("n2", pki.RoleNode)
	stranger.Transport.(*http.Transport).TLSClientConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &tls.Certificate{}, nil }

	l.n.Config.Ports.API = freeport.Next(l.t)
	addr := fmt.Sprintf("127.0.0.1:%d", l.n.Config.Ports.API)
	wait.Run(t, func(ctx context.Context) error { return l.n.Server.ServeRemote(ctx, l.n.endpoints()) })
	wait.Until(t, "the API serves", func() bool {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	l.answers("n2", "n3")
	ask := func(c *http.Client, in any) error {
		return api.Call(l.long(), c, http.MethodPost, "https://"+addr+member.PathLeave, in, nil)
	}
	n2 := member.Leaving{MemberID: l.id("n2")}
	for _, tc := range []struct {
		name string
		c    *http.Client
		in   any
		want error
		says string
	}{
		{"no etcd member", as("n2", pki.RoleNode), member.Leaving{}, cluster.ErrBadRequest, "must name its etcd member"},
		{"no certificate", stranger, n2, cluster.ErrNoMember, "needs the certificate of a node"},
		{"the operator's certificate", as("n2", pki.RoleAdmin), n2, cluster.ErrNoMember, "not of a node"},
		{"another node's member", as("n3", pki.RoleNode), n2, cluster.ErrConflict, "joined again"},
		{"a name in the question", as("n3", pki.RoleNode), map[string]string{"name": "n2"}, cluster.ErrBadRequest, "name"},
		{"the one that is asked", as("n1", pki.RoleNode), n2, cluster.ErrConflict, "another member has to"},
	} {
		if err := ask(tc.c, tc.in); !errors.Is(err, tc.want) || !strings.Contains(err.Error(), tc.says) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.says)
		}
	}
	if got, want := l.known(), "n1 n2 n3 n4, etcd n1 n2 n3 n4?"; got != want {
		t.Fatalf("refusals have left %q", got)
	}
	for _, what := range []string{"the question", "the question, whose answer was lost, on no roster any more"} {
		if err := ask(as("n2", pki.RoleNode), n2); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if got, want := l.known(), "n1 n3 n4, etcd n1 n3 n4?"; got != want {
			t.Errorf("%s has left %q, want %q", what, got, want)
		}
		l.n.Remember(node.World{Members: []cluster.Member{l.n.self()}})
	}
}
