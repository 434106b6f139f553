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
	"pgha/internal/base/poll"
	"pgha/internal/daemon/etcd"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/ops"
	"pgha/internal/ops/member"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/freeport"
	"pgha/tests/kit/wait"
)

// etcdFixture is a node, n1, with three etcd voters in this process. n4 is a learner that never started.
type etcdFixture struct {
	t       *testing.T
	n       *Daemon
	servers map[string]*embedded.Server
}

func newEtcdFixture(t *testing.T) etcdFixture {
	t.Helper()
	wait.NoLeaks(t)
	n := openTestDaemon(t)
	f := etcdFixture{t, n, map[string]*embedded.Server{}}
	initial := map[string]string{}
	ctx := f.newContext()
	for _, name := range []string{"n1", "n2", "n3"} {
		m := f.newMember(name)
		if name != "n1" {
			_, _, err := f.servers["n1"].AddLearner(ctx, m.PeerURL())
			f.must(err)
		}
		bundle := n.PKI.BundlePath(pki.RoleNode)
		srv, err := embedded.Start(ctx, embedded.Config{
			Name: name, DataDir: filepath.Join(t.TempDir(), "etcd"), PeerURL: m.PeerURL(),
			CertFile: bundle, KeyFile: bundle, CAFile: n.PKI.CAPath(), Token: n.State.ClusterID,
			InitialCluster: initial, Bootstrap: name == "n1", WALSegmentBytes: 1 << 20, Log: discardLog(),
		})
		f.must(err)
		t.Cleanup(srv.Stop)
		f.servers[name] = srv
		initial[name] = m.PeerURL()
		f.must(srv.WaitReady(ctx)) // the next member may fetch the member list from this one
		if name == "n1" {
			n.etcd.Publish(srv)
			n.Config.Ports = m.Ports
			f.must(n.etcd.Bootstrap(ctx))
		} else {
			f.must(mustStore(f.t, f.n).PutMember(ctx, m))
		}
	}
	for _, name := range []string{"n2", "n3"} {
		f.must(f.servers["n1"].Promote(ctx, f.memberID(name)))
	}
	m := f.newMember("n4")
	_, _, err := f.servers["n1"].AddLearner(ctx, m.PeerURL())
	f.must(err)
	f.must(mustStore(f.t, f.n).PutMember(ctx, m))
	return f
}

func (f etcdFixture) newContext() context.Context {
	ctx, cancel := context.WithTimeout(f.t.Context(), 2*time.Minute)
	f.t.Cleanup(cancel)
	return ctx
}

func (f etcdFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// newMember returns a member list entry with a free peer port.
func (f etcdFixture) newMember(name string) cluster.Member {
	f.t.Helper()
	m := install.SelfMember(f.n.Config, f.n.State)
	m.Name, m.Ports = name, cluster.DefaultPorts()
	m.Ports.EtcdPeer = freeport.Next(f.t)
	return m
}

// memberID returns the etcd member ID of a running node.
func (f etcdFixture) memberID(name string) uint64 {
	f.t.Helper()
	st, err := f.servers[name].Status(f.newContext())
	f.must(err)
	return st.MemberID
}

// setReachable makes n1 see exactly the named nodes as reachable.
func (f etcdFixture) setReachable(names ...string) {
	reports := map[string]api.Report{"n1": {}, "n2": {}, "n3": {}, "n4": {}} // stale
	for _, name := range names {
		// Dated in the future, because the test never polls the peers.
		reports[name] = api.Report{At: time.Now().Add(time.Hour), Etcd: api.EtcdReport{MemberID: f.memberID(name)}}
	}
	f.n.Peers.RecordReports(reports)
}

// describeMembers formats the member list and etcd's members. Learners get a question mark.
func (f etcdFixture) describeMembers() string {
	f.t.Helper()
	nodes, _, err := mustStore(f.t, f.n).Members(f.newContext())
	f.must(err)
	st, err := f.servers["n1"].Status(f.newContext())
	f.must(err)
	var entries, members []string
	for _, m := range nodes {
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
		f.t.Errorf("etcd has %d members, %v of them are on the node list", len(st.Members), members)
	}
	return strings.Join(entries, " ") + ", etcd " + strings.Join(members, " ")
}

func TestRemoveMember(t *testing.T) {
	f := newEtcdFixture(t)
	const all = "n1 n2 n3 n4, etcd n1 n2 n3 n4?"
	expectRefusal := func(name string, id uint64, want string) {
		t.Helper()
		err := f.n.members.Evict(f.newContext(), member.Eviction{Name: name, EtcdID: id})
		if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), want) {
			t.Errorf("take out %s: %v, want %q", name, err, want)
		}
		if got := f.describeMembers(); got != all {
			t.Errorf("a refusal has left %q", got)
		}
	}
	f.setReachable("n2", "n3")
	expectRefusal("n1", 0, "a remaining member must")
	expectRefusal("n2", f.memberID("n3"), "it has joined again")
	f.n.holds.BlockStarts()
	expectRefusal("n2", 0, "a remaining member must")
	f.n.holds.UnblockStarts()
	f.setReachable("n2") // n3 is unreachable
	expectRefusal("n2", f.memberID("n2"), "only 2 of 3 votes are present")
	f.setReachable()
	expectRefusal("n2", f.memberID("n2"), "only 1 of 3 votes are present")

	// A learner does not count toward the quorum.
	store := mustStore(f.t, f.n)
	settings, rev, err := store.Settings(f.newContext())
	f.must(err)
	settings.Nodes = map[string]cluster.NodeSettings{"n4": {Memory: "4GB"}}
	f.must(store.PutSettings(f.newContext(), settings, rev))
	for range 2 { // idempotent
		f.must(f.n.members.Evict(f.newContext(), member.Eviction{Name: "n4"}))
	}
	if settings, _, err = store.Settings(f.newContext()); err != nil || len(settings.Nodes) != 0 {
		t.Errorf("the next n4 would have the settings %+v, %v", settings.Nodes, err)
	}
	if got, want := f.describeMembers(), "n1 n2 n3, etcd n1 n2 n3"; got != want {
		t.Errorf("without n4: %q, want %q", got, want)
	}
	lock := func(node string) {
		t.Helper()
		_, err := f.servers["n1"].Client().Put(f.newContext(), ops.LockKey(f.n.Node), `{"kind":"leave","node":"`+node+`"}`)
		f.must(err)
	}
	locked := func() bool {
		t.Helper()
		r, err := f.servers["n1"].Client().Get(f.newContext(), ops.LockKey(f.n.Node))
		f.must(err)
		return len(r.Kvs) > 0
	}
	lock("n2")
	// A departing leader transfers leadership first. An unreachable member may be removed as long as the rest are reachable.
	id := f.memberID("n2")
	f.must(f.servers["n1"].MoveLeader(f.newContext(), id))
	f.setReachable("n3")
	for range 2 {
		f.must(f.n.members.Evict(f.newContext(), member.Eviction{Name: "n2", EtcdID: id, Actor: "root@n1", Reason: "a test"}))
	}
	if got, want := f.describeMembers(), "n1 n3, etcd n1 n3"; got != want {
		t.Errorf("without n2: %q, want %q", got, want)
	}
	<-f.servers["n2"].Done()
	if err := f.servers["n2"].Err(); !errors.Is(err, embedded.ErrRemoved) {
		t.Errorf("n2 has ended with %v", err)
	}
	if st, err := f.servers["n1"].Status(f.newContext()); err != nil || !st.IsLeader {
		t.Errorf("n1 does not lead etcd: %+v, %v", st, err)
	}

	if locked() {
		t.Error("nobody could end the lock of n2's operation any more")
	}
	lock("n1")
	// Each removed member is recorded once, and its old identity counts as removed.
	former, err := store.FormerMembers(f.newContext())
	f.must(err)
	if len(former) != 2 || former[0].Name != "n2" || former[0].MemberID != id || former[0].By != "root@n1" ||
		former[0].Why != "a test" || former[1].Name != "n4" {
		t.Errorf("the former members are %+v", former)
	}
	for _, tc := range []struct {
		name    string
		id      uint64
		removed bool
	}{{"n2", id, true}, {"n2", 0, true}, {"n3", f.memberID("n3"), false}, {"n3", 0, false}, {"gone", 7, true}} {
		removal, err := f.n.selfFence.LookupRemoval(f.newContext(), tc.name, tc.id)
		f.must(err)
		if removed := removal != nil; removed != tc.removed {
			t.Errorf("%s with member %x was removed: %t, want %t", tc.name, tc.id, removed, tc.removed)
		}
	}

	// Resume a removal that a crashed member left half done.
	id = f.memberID("n3")
	f.must(f.servers["n1"].Remove(f.newContext(), id))
	f.must(f.n.members.Evict(f.newContext(), member.Eviction{Name: "n3", EtcdID: id, Actor: "root@n1", Reason: "a test"}))
	if got, want := f.describeMembers(), "n1, etcd n1"; got != want {
		t.Errorf("without n3: %q, want %q", got, want)
	}
	if !locked() {
		t.Error("an operation of n1 has lost its lock")
	}
}

// The member that removes the leader takes over its leadership. Leader placement must not hand it back during the removal.
func TestRemoveMemberDuringLeaderPlacement(t *testing.T) {
	f := newEtcdFixture(t)
	n1, id := f.servers["n1"], f.memberID("n2")
	best := api.Report{Etcd: api.EtcdReport{MemberID: id, HasLeader: true, Applied: math.MaxUint32}}
	n2 := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { api.Reply(w, best, nil) }))
	n2.TLS = f.n.Certs.ServerConfig(tls.NoClientCert)
	n2.StartTLS()
	defer n2.Close()
	nodes, _, err := mustStore(t, f.n).Members(f.newContext())
	f.must(err)
	nodes[1].Ports.API = netip.MustParseAddrPort(n2.Listener.Addr().String()).Port()
	f.n.SetWorld(node.World{Members: nodes, ViewFresh: true, View: patroni.ClusterView{Leader: "n1"}})
	f.setReachable("n3")
	var placed atomic.Bool
	wait.Run(t, func(ctx context.Context) error {
		for poll.Sleep(ctx, 5*time.Millisecond) {
			st, err := n1.Status(ctx)
			if err != nil || !st.IsLeader {
				placed.Store(st.LeaderID == id)
				continue
			}
			for i, m := range st.Members {
				if m.ID != id {
					st.Members[i].ClientURL = "https://127.0.0.1:2379" // only n2 looks like a witness
				}
			}
			f.n.Peers.FetchReports(ctx, nodes[1:2])
			_ = etcd.NewLeaderDuties(f.n.etcd).PlaceLeader(ctx, n1, st) // fails once n2 is removed
		}
		return nil
	})
	wait.Until(t, "the leadership is placed on n2", func() bool {
		if st, err := f.servers["n3"].Status(f.newContext()); err == nil && st.IsLeader { // a busy machine causes elections
			_ = n1.MoveLeader(f.newContext(), f.memberID("n1"))
		}
		return placed.Load()
	})
	f.must(f.n.members.Evict(f.newContext(), member.Eviction{Name: "n2", EtcdID: id}))
	if got, want := f.describeMembers(), "n1 n3 n4, etcd n1 n3 n4?"; got != want {
		t.Errorf("without n2: %q, want %q", got, want)
	}
}

// The primary has a replication slot for a joining node, and must still recognize it afterwards.
func TestRemoveAbandonedJoins(t *testing.T) {
	f := newEtcdFixture(t)
	store := mustStore(t, f.n)
	f.must(store.UpdateMember(f.newContext(), "n4", func(m *cluster.Member) error { m.State = cluster.StateJoining; return nil }))
	st, err := f.servers["n1"].Status(f.newContext())
	f.must(err)
	d := etcd.NewLeaderDuties(f.n.etcd)
	f.must(d.RemoveAbandonedJoins(f.newContext(), f.servers["n1"], store, st, time.Now().Add(cluster.AbandonedJoinTimeout+time.Minute)))
	if got, want := f.describeMembers(), "n1 n2 n3, etcd n1 n2 n3"; got != want {
		t.Errorf("without n4: %q, want %q", got, want)
	}
	former, err := store.FormerMembers(f.newContext())
	f.must(err)
	if w := (node.World{Former: former}); !w.FormerSlots(nil)["n4"] {
		t.Errorf("n4's slot is taken for somebody else's: %+v", former)
	}
}

// A leave request removes only the node that the certificate names.
func TestMemberLeaveAPI(t *testing.T) {
	f := newEtcdFixture(t)
	ca, err := f.n.secrets.CA()
	f.must(err)
	clientFor := func(name string, role pki.Role) *http.Client {
		t.Helper()
		key, csr, err := pki.NewKeyAndCSR(string(role))
		f.must(err)
		m := f.newMember(name)
		cert, err := ca.Sign(csr, cluster.LeafSpecs(f.n.State.Identity(), m, nil, testSettings)[role], time.Now())
		f.must(err)
		pair, err := tls.X509KeyPair(cert, key)
		f.must(err)
		conf := f.n.Certs.ClientConfig(f.n.VerifyPeer)
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		return &http.Client{Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}}
	}
	anonymous := clientFor("n2", pki.RoleNode)
	anonymous.Transport.(*http.Transport).TLSClientConfig.GetClientCertificate = func(
		*tls.CertificateRequestInfo,
	) (*tls.Certificate, error) {
		return &tls.Certificate{}, nil
	}

	f.n.Config.Ports.API = freeport.Next(f.t)
	addr := fmt.Sprintf("127.0.0.1:%d", f.n.Config.Ports.API)
	wait.Run(t, func(ctx context.Context) error { return f.n.Server.ServeRemote(ctx, f.n.endpoints()) })
	wait.Until(t, "the API serves", func() bool {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	f.setReachable("n2", "n3")
	leave := func(c *http.Client, in any) error {
		return api.Call(f.newContext(), c, http.MethodPost, "https://"+addr+member.PathLeave, in, nil)
	}
	n2 := member.EvictRequest{MemberID: f.memberID("n2")}
	for _, tc := range []struct {
		name     string
		c        *http.Client
		in       any
		want     error
		wantText string
	}{
		{"no etcd member", clientFor("n2", pki.RoleNode), member.EvictRequest{}, cluster.ErrBadRequest, "must name its etcd member"},
		{"no certificate", anonymous, n2, cluster.ErrNoMember, "needs the certificate of a node"},
		{"the operator's certificate", clientFor("n2", pki.RoleAdmin), n2, cluster.ErrNoMember, "not a node"},
		{"another node's member", clientFor("n3", pki.RoleNode), n2, cluster.ErrConflict, "joined again"},
		{"a name in the question", clientFor("n3", pki.RoleNode), map[string]string{"name": "n2"}, cluster.ErrBadRequest, "name"},
		{"the one that is asked", clientFor("n1", pki.RoleNode), n2, cluster.ErrConflict, "a remaining member must"},
	} {
		if err := leave(tc.c, tc.in); !errors.Is(err, tc.want) || !strings.Contains(err.Error(), tc.wantText) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.wantText)
		}
	}
	if got, want := f.describeMembers(), "n1 n2 n3 n4, etcd n1 n2 n3 n4?"; got != want {
		t.Fatalf("refusals have left %q", got)
	}
	for _, name := range []string{"the question", "the question, whose answer was lost, on no roster any more"} {
		if err := leave(clientFor("n2", pki.RoleNode), n2); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if got, want := f.describeMembers(), "n1 n3 n4, etcd n1 n3 n4?"; got != want {
			t.Errorf("%s has left %q, want %q", name, got, want)
		}
		f.n.SetWorld(node.World{Members: []cluster.Member{install.SelfMember(f.n.Config, f.n.State)}})
	}
}
