//go:build full

package security

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"pgha/internal/lab/testbed"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/tests/clustertest"
)

// etcdClients is where a data node's etcd serves its clients.
const etcdClients = "127.0.0.1:2379"

// TestEtcd: who may do what with etcd, by certificate. The cluster itself must
// not notice that others may not. It is the first of this package: what is refused is
// counted in the logs.
func TestEtcd(t *testing.T) {
	e := &etcdTest{Cluster: clustertest.Shared(t, bin)}
	e.Setup(t, e.load)
	e.Step(t, "the cluster works", e.works)
	e.Step(t, "clients", e.clients)
	e.Step(t, "peers", e.peers)
}

type etcdTest struct {
	*clustertest.Cluster
	id    string
	trust []byte
	ca    *pki.CA
	nodes map[string]*clientv3.Client // with the node's own certificate
}

// load takes the CA of n1, with which the test signs what it likes.
func (e *etcdTest) load(t *testing.T) {
	t.Helper()
	dir := e.Host("n1").Path("/var/lib/pgha/pki")
	key, err := cluster.LoadSealingKey(filepath.Join(dir, "sealing.key"))
	etcdMust(t, err)
	sealed, err := os.ReadFile(filepath.Join(dir, "ca.key.sealed"))
	etcdMust(t, err)
	own, err := pki.Dir{Path: dir}.Bundle(pki.RoleNode)
	etcdMust(t, err)
	id, err := pki.IdentityOf(own.Leaf)
	etcdMust(t, err)
	keyPEM, err := cluster.DecryptCAKey(key, id.ClusterID, sealed)
	etcdMust(t, err)
	e.id, e.trust = id.ClusterID, own.CAPEM
	e.ca, err = pki.LoadCA(own.CAPEM, keyPEM)
	etcdMust(t, err)
}

func etcdMust(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sign makes the TLS configuration of a client that has a certificate of ca.
func (e *etcdTest) sign(t *testing.T, ca *pki.CA, node string, role pki.Role, addr netip.Addr, life time.Duration, at time.Time) *tls.Config {
	t.Helper()
	key, csr, err := pki.NewKeyAndCSR(node)
	etcdMust(t, err)
	leaf, err := ca.Sign(csr, pki.LeafSpec{
		Identity:   pki.Identity{ClusterID: ca.ClusterID(), Node: node, Role: role},
		CommonName: node, IPs: []netip.Addr{addr}, Lifetime: life,
	}, at)
	etcdMust(t, err)
	cert, err := tls.X509KeyPair(leaf, key)
	etcdMust(t, err)
	cfg := e.anonymous(t)
	cfg.Certificates = []tls.Certificate{cert}
	return cfg
}

func (e *etcdTest) anonymous(t *testing.T) *tls.Config {
	t.Helper()
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(e.trust) {
		t.Fatal("the cluster's CA cannot be read")
	}
	return &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS13}
}

// onDisk is a certificate that the node itself has.
func (e *etcdTest) onDisk(t *testing.T, host string, role pki.Role) *tls.Config {
	t.Helper()
	b, err := pki.Dir{Path: e.Host(host).Path("/var/lib/pgha/pki")}.Bundle(role)
	etcdMust(t, err)
	cert, err := tls.X509KeyPair(b.CertPEM, b.KeyPEM)
	etcdMust(t, err)
	cfg := e.anonymous(t)
	cfg.Certificates = []tls.Certificate{cert}
	return cfg
}

// other makes a certificate of a CA that is not this cluster's.
func (e *etcdTest) other(t *testing.T, addr netip.Addr) *tls.Config {
	t.Helper()
	ca, err := pki.NewCA("99999999-9999-9999-9999-999999999999", "other", time.Now())
	etcdMust(t, err)
	return e.sign(t, ca, "n1", pki.RoleNode, addr, time.Hour, time.Now())
}

// works is what Patroni does all day, and what it does when pgha, and with it
// etcd, is away for a moment.
func (e *etcdTest) works(t *testing.T, _ *testbed.Writer) {
	leader := e.AwaitHealthy(t).Leader
	e.MustRun(t, leader, "switchover")
	e.AwaitHealthy(t)
	e.MustRun(t, "n1", "config", "set", "postgresql.work_mem=9MB")
	e.MustRun(t, "n1", "restart", leader)
	e.AwaitHealthy(t)
	etcdMust(t, e.Kill(leader))
	etcdMust(t, e.Run(clustertest.Within(t, clustertest.Timeout), leader))
	e.AwaitHealthy(t)
	for _, h := range []string{"n1", "n2", "witness"} {
		if log := e.logOf(t, h); strings.Contains(log, "etcd has refused") {
			t.Errorf("etcd on %s has refused something that the cluster needs:\n%s", h, etcdLinesWith(log, "etcd has refused"))
		}
	}
}

// logOf is what the daemons of host have logged.
func (e *etcdTest) logOf(t *testing.T, host string) string {
	t.Helper()
	data, err := os.ReadFile(e.Host(host).Path("/var/log/pgha/pgha.log"))
	etcdMust(t, err)
	return string(data)
}

func etcdLinesWith(log, part string) string {
	var out []string
	for line := range strings.Lines(log) {
		if strings.Contains(line, part) {
			out = append(out, line)
		}
	}
	return strings.Join(out, "")
}

// etcdCaller is who calls with a certificate, and what becomes of it.
type etcdCaller struct {
	name string
	tls  *tls.Config
	want etcdOutcome
}

// etcdOutcome of a call.
type etcdOutcome string

const (
	etcdServed  etcdOutcome = "served" // etcd itself has answered
	etcdLimited etcdOutcome = "served as Patroni"
	etcdDenied  etcdOutcome = "denied"
	etcdNoTLS   etcdOutcome = "refused by TLS"
	etcdLost    etcdOutcome = "not answered"
)

// etcdRequest is one operation, which both protocols carry.
type etcdRequest struct {
	name    string
	method  string // of gRPC
	path    string // of the gateway
	req     func() proto.Message
	patroni bool // Patroni may do this
}

// clients tries each certificate with each operation, over gRPC and over the
// gateway, on each data node.
func (e *etcdTest) clients(t *testing.T, w *testbed.Writer) {
	filtered := false // -run has excluded some certificates, so their refusals are not in the log
	e.nodes = map[string]*clientv3.Client{}
	for _, host := range []string{"n1", "n2"} {
		root, err := clientv3.New(clientv3.Config{
			Endpoints: []string{"https://" + etcdClients}, TLS: e.onDisk(t, host, pki.RoleNode), Logger: zap.NewNop(),
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(e.dial(host)), grpc.WithChainUnaryInterceptor(clustertest.RetryEtcdUnavailable)},
		})
		etcdMust(t, err)
		t.Cleanup(func() { _ = root.Close() })
		e.nodes[host] = root
		loop, elsewhere := netip.MustParseAddr("127.0.0.1"), clustertest.OtherDataNode(host)
		for _, c := range []etcdCaller{
			{"own node", e.onDisk(t, host, pki.RoleNode), etcdServed},
			{"Patroni", e.onDisk(t, host, pki.RolePatroni), etcdLimited},
			{"HAProxy", e.onDisk(t, host, pki.RoleHAProxy), etcdDenied},
			{"PostgreSQL", e.onDisk(t, host, pki.RolePostgres), etcdDenied},
			{"administrator", e.onDisk(t, host, pki.RoleAdmin), etcdDenied},
			{"other data node", e.onDisk(t, elsewhere, pki.RoleNode), etcdDenied},
			{"other Patroni", e.onDisk(t, elsewhere, pki.RolePatroni), etcdDenied},
			{"witness", e.onDisk(t, "witness", pki.RoleWitness), etcdDenied},
			{"old version witness", e.sign(t, e.ca, "witness", pki.RoleNode, loop, time.Hour, time.Now()), etcdDenied},
			{"former member", e.sign(t, e.ca, "gone", pki.RoleNode, loop, time.Hour, time.Now()), etcdDenied},
			{"expired", e.sign(t, e.ca, host, pki.RoleNode, loop, time.Second, time.Now().Add(-time.Minute)), etcdNoTLS},
			{"other cluster", e.other(t, loop), etcdNoTLS},
			{"no", e.anonymous(t), etcdNoTLS},
		} {
			ran := false
			t.Run(host+" with "+c.name+" certificate", func(t *testing.T) {
				ran = true
				e.tries(t, host, c)
			})
			filtered = filtered || !ran
		}
	}
	for _, host := range []string{"n1", "n2"} {
		log := e.logOf(t, host)
		for _, who := range []string{"etcd has refused patroni", "etcd has refused haproxy", "etcd has refused a connection from 127.0.0.1"} {
			if n := strings.Count(log, who); n < 1 && !filtered || n > 5 {
				t.Errorf("the log of %s says %d times that %s, want some and not each time", host, n, who)
			}
		}
	}
	e.RequireNoClientErrors(t, w)
}

func (e *etcdTest) dial(host string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		return e.Host(host).Dial(ctx, "tcp", strings.TrimPrefix(addr, "https://"))
	}
}

// tries has c carry out every operation, by both protocols.
func (e *etcdTest) tries(t *testing.T, host string, c etcdCaller) {
	ctx := clustertest.Within(t, clustertest.Timeout)
	root := e.nodes[host]
	const foreign = "/test/foreign"
	_, err := root.Put(ctx, foreign, "untouched")
	etcdMust(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, err := root.Delete(ctx, "/test/", clientv3.WithPrefix())
		if err != nil {
			t.Error(err)
		}
	})
	conn, err := grpc.NewClient("passthrough:///"+etcdClients, grpc.WithTransportCredentials(credentials.NewTLS(etcdNamed(c.tls))), grpc.WithContextDialer(e.dial(host)))
	etcdMust(t, err)
	defer conn.Close()
	tr := &http.Transport{TLSClientConfig: etcdNamed(c.tls), DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return e.Host(host).Dial(ctx, "tcp", addr)
	}}
	defer tr.CloseIdleConnections()

	for _, r := range e.requests(ctx, t, root, foreign) {
		want := c.want
		switch {
		case want == etcdLimited && r.patroni:
			want = etcdServed
		case want == etcdLimited:
			want = etcdDenied
		}
		for name, call := range map[string]func(etcdRequest) (etcdOutcome, string){
			"gRPC": func(r etcdRequest) (etcdOutcome, string) { return etcdByGRPC(ctx, conn, r) },
			"JSON": func(r etcdRequest) (etcdOutcome, string) { return etcdByJSON(ctx, tr, r) },
		} {
			got, detail := call(r)
			// A change of the members that was on its way when etcd's leader changed is
			// answered by nobody.
			for tries := 1; got == etcdLost && tries < clustertest.MaxEtcdAttempts; tries++ {
				got, detail = call(r)
			}
			if got != want {
				t.Errorf("%s by %s: %s (%s), want %s", r.name, name, got, detail, want)
			}
		}
	}
	kv, err := root.Get(ctx, foreign)
	etcdMust(t, err)
	if c.want != etcdServed && (len(kv.Kvs) != 1 || string(kv.Kvs[0].Value) != "untouched") {
		t.Errorf("%s has been changed: %v", foreign, kv.Kvs)
	}
}

// etcdNamed has the server's certificate checked for the address that etcd serves at.
func etcdNamed(cfg *tls.Config) *tls.Config {
	cfg = cfg.Clone()
	cfg.ServerName = "127.0.0.1"
	return cfg
}

// requests are the operations, in an order in which the node itself can carry out
// all of them.
func (e *etcdTest) requests(ctx context.Context, t *testing.T, root *clientv3.Client, foreign string) []etcdRequest {
	t.Helper()
	const own = "/service/main/"
	mine := own + "test"
	lease := func() int64 {
		l, err := root.Grant(ctx, 60)
		etcdMust(t, err)
		return int64(l.ID)
	}
	put := func(key string) *pb.PutRequest { return &pb.PutRequest{Key: []byte(key), Value: []byte("x")} }
	txn := func(compare, write string) *pb.TxnRequest {
		return &pb.TxnRequest{
			Compare: []*pb.Compare{{
				Key: []byte(compare), Target: pb.Compare_VERSION, Result: pb.Compare_GREATER,
				TargetUnion: &pb.Compare_Version{Version: -1},
			}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put(write)}}},
		}
	}
	watch := func(key string) *pb.WatchRequest {
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(key))},
		}}
	}
	fixed := func(m proto.Message) func() proto.Message { return func() proto.Message { return m } }
	return []etcdRequest{
		{"read Patroni's leader", pb.KV_Range_FullMethodName, "/v3/kv/range", fixed(&pb.RangeRequest{Key: []byte(own + "leader")}), true},
		{"read the tokens", pb.KV_Range_FullMethodName, "/v3/kv/range",
			fixed(&pb.RangeRequest{Key: []byte(cluster.Root), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(cluster.Root))}), false},
		{"read everything", pb.KV_Range_FullMethodName, "/v3/kv/range", fixed(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}), false},
		{"write a key of Patroni's", pb.KV_Put_FullMethodName, "/v3/kv/put", fixed(put(mine)), true},
		{"write another", pb.KV_Put_FullMethodName, "/v3/kv/put", fixed(put(foreign)), false},
		{"transaction on Patroni's", pb.KV_Txn_FullMethodName, "/v3/kv/txn", fixed(txn(mine, mine)), true},
		{"transaction that compares another", pb.KV_Txn_FullMethodName, "/v3/kv/txn", fixed(txn(foreign, mine)), false},
		{"transaction that writes another", pb.KV_Txn_FullMethodName, "/v3/kv/txn", fixed(txn(mine, foreign)), false},
		{"delete a key of Patroni's", pb.KV_DeleteRange_FullMethodName, "/v3/kv/deleterange", fixed(&pb.DeleteRangeRequest{Key: []byte(mine)}), true},
		{"delete another", pb.KV_DeleteRange_FullMethodName, "/v3/kv/deleterange", fixed(&pb.DeleteRangeRequest{Key: []byte(foreign)}), false},
		{"watch Patroni's", pb.Watch_Watch_FullMethodName, "/v3/watch", fixed(watch(own)), true},
		{"watch others", pb.Watch_Watch_FullMethodName, "/v3/watch", fixed(watch(cluster.Root)), false},
		{"get a lease", pb.Lease_LeaseGrant_FullMethodName, "/v3/lease/grant", fixed(&pb.LeaseGrantRequest{TTL: 5}), true},
		{"keep a lease", pb.Lease_LeaseKeepAlive_FullMethodName, "/v3/lease/keepalive",
			func() proto.Message { return &pb.LeaseKeepAliveRequest{ID: lease()} }, true},
		{"end a lease", pb.Lease_LeaseRevoke_FullMethodName, "/v3/lease/revoke",
			func() proto.Message { return &pb.LeaseRevokeRequest{ID: lease()} }, false},
		{"look at a lease", pb.Lease_LeaseTimeToLive_FullMethodName, "/v3/lease/timetolive",
			func() proto.Message { return &pb.LeaseTimeToLiveRequest{ID: lease(), Keys: true} }, false},
		{"list leases", pb.Lease_LeaseLeases_FullMethodName, "/v3/lease/leases", fixed(&pb.LeaseLeasesRequest{}), false},
		{"list members", pb.Cluster_MemberList_FullMethodName, "/v3/cluster/member/list", fixed(&pb.MemberListRequest{}), true},
		// Neither could be carried out: who may ask is told so by etcd.
		{"add a member", pb.Cluster_MemberAdd_FullMethodName, "/v3/cluster/member/add", fixed(&pb.MemberAddRequest{
			PeerURLs: []string{"https://" + e.Addr("n1") + ":2380"}, IsLearner: true,
		}), false},
		{"remove a member", pb.Cluster_MemberRemove_FullMethodName, "/v3/cluster/member/remove", fixed(&pb.MemberRemoveRequest{ID: 1}), false},
		{"take a snapshot", pb.Maintenance_Snapshot_FullMethodName, "/v3/maintenance/snapshot", fixed(&pb.SnapshotRequest{}), false},
		{"compact", pb.KV_Compact_FullMethodName, "/v3/kv/compaction", func() proto.Message {
			r, err := root.Put(ctx, "/test/revision", "x")
			etcdMust(t, err)
			return &pb.CompactionRequest{Revision: r.Header.Revision}
		}, false},
		{"defragment", pb.Maintenance_Defragment_FullMethodName, "/v3/maintenance/defragment", fixed(&pb.DefragmentRequest{}), false},
		{"list alarms", pb.Maintenance_Alarm_FullMethodName, "/v3/maintenance/alarm", fixed(&pb.AlarmRequest{}), false},
		{"ask for the state", pb.Maintenance_Status_FullMethodName, "/v3/maintenance/status", fixed(&pb.StatusRequest{}), false},
		{"list users", pb.Auth_UserList_FullMethodName, "/v3/auth/user/list", fixed(&pb.AuthUserListRequest{}), false},
		{"look whether users are on", pb.Auth_AuthStatus_FullMethodName, "/v3/auth/status", fixed(&pb.AuthStatusRequest{}), false},
	}
}

// etcdByGRPC sends a request and waits for the first answer.
func etcdByGRPC(ctx context.Context, conn *grpc.ClientConn, r etcdRequest) (etcdOutcome, string) {
	ctx, cancel := context.WithTimeout(ctx, etcdPatience)
	defer cancel()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, r.method)
	if err == nil {
		err = s.SendMsg(r.req())
	}
	if err == nil && r.method != pb.Watch_Watch_FullMethodName { // which goes on for as long as its client is there
		err = s.CloseSend()
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = s.RecvMsg(&emptypb.Empty{}) // what it holds is unknown to that, and kept as such
	}
	switch {
	case err == nil:
		return etcdServed, ""
	case strings.Contains(err.Error(), "etcdserver: "):
		return etcdServed, err.Error()
	case status.Code(err) == codes.PermissionDenied:
		return etcdDenied, err.Error()
	case status.Code(err) == codes.Unavailable && etcdRefusedByTLS(err.Error()):
		return etcdNoTLS, err.Error()
	case status.Code(err) == codes.Unavailable:
		return etcdLost, err.Error()
	}
	return etcdFailure(ctx), err.Error()
}

// etcdPatience is how long one answer may take on a busy machine.
const etcdPatience = 20 * time.Second

func etcdFailure(ctx context.Context) etcdOutcome {
	if ctx.Err() != nil {
		return etcdLost
	}
	return etcdOutcome("failed")
}

// etcdByJSON sends a request to the gateway and reads the beginning of the answer.
func etcdByJSON(ctx context.Context, tr *http.Transport, r etcdRequest) (etcdOutcome, string) {
	ctx, cancel := context.WithTimeout(ctx, etcdPatience)
	defer cancel()
	body, err := protojson.Marshal(r.req())
	if err != nil {
		return etcdOutcome("failed"), err.Error()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+etcdClients+r.path, strings.NewReader(string(body)))
	if err != nil {
		return etcdOutcome("failed"), err.Error()
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		if etcdRefusedByTLS(err.Error()) {
			return etcdNoTLS, err.Error()
		}
		return etcdFailure(ctx), err.Error()
	}
	defer resp.Body.Close()
	b := make([]byte, 1024)
	n, err := resp.Body.Read(b)
	detail := fmt.Sprintf("%s: %s, %v", resp.Status, b[:n], err)
	switch resp.StatusCode {
	case http.StatusOK:
		return etcdServed, detail
	case http.StatusForbidden:
		return etcdDenied, detail
	}
	if strings.Contains(detail, "etcdserver: ") {
		return etcdServed, detail
	}
	if resp.StatusCode == http.StatusServiceUnavailable {
		return etcdLost, detail
	}
	return etcdOutcome("failed"), detail
}

// etcdRefusedByTLS tells whether the server ended the handshake, for want of a
// certificate that it likes. Its hanging up can overtake the alert that says so.
func etcdRefusedByTLS(err string) bool {
	return strings.Contains(err, "remote error: tls:") && strings.Contains(err, "certificate") || hungUp(err)
}

// peers tries each certificate on the port where etcd's members speak to each
// other, from another member's address.
func (e *etcdTest) peers(t *testing.T, w *testbed.Writer) {
	for _, h := range []string{"n1", "n2", "witness"} {
		from := "n1"
		if h == "n1" {
			from = "witness"
		}
		addr := e.Host(from).Addr()
		now := time.Now()
		for _, c := range []struct {
			name string
			tls  *tls.Config
			ok   bool
		}{
			{"a data node's", e.sign(t, e.ca, from, pki.RoleNode, addr, time.Hour, now), true},
			{"a witness's", e.sign(t, e.ca, from, pki.RoleWitness, addr, time.Hour, now), true},
			{"Patroni's", e.sign(t, e.ca, from, pki.RolePatroni, addr, time.Hour, now), false},
			{"HAProxy's", e.sign(t, e.ca, from, pki.RoleHAProxy, addr, time.Hour, now), false},
			{"PostgreSQL's", e.sign(t, e.ca, from, pki.RolePostgres, addr, time.Hour, now), false},
			{"the administrator's", e.sign(t, e.ca, from, pki.RoleAdmin, addr, time.Hour, now), false},
			{"another host's", e.sign(t, e.ca, from, pki.RoleNode, netip.MustParseAddr("192.0.2.9"), time.Hour, now), false},
			{"an expired", e.sign(t, e.ca, from, pki.RoleNode, addr, time.Second, now.Add(-time.Minute)), false},
			{"another cluster's", e.other(t, addr), false},
			{"no", e.anonymous(t), false},
		} {
			tr := &http.Transport{TLSClientConfig: c.tls, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				return e.Host(from).Dial(ctx, "tcp", addr)
			}}
			for _, path := range []string{"/members", "/version", "/raft/probing", "/leases"} {
				req, err := http.NewRequestWithContext(clustertest.Within(t, time.Minute), http.MethodGet, "https://"+e.Addr(h)+":2380"+path, nil)
				etcdMust(t, err)
				resp, err := tr.RoundTrip(req)
				if err == nil {
					_ = resp.Body.Close() // its answer is enough
				}
				if (err == nil) != c.ok {
					t.Errorf("%s of %s with %s certificate: %v, %v, want it served: %v", path, h, c.name, resp, err, c.ok)
				}
			}
			tr.CloseIdleConnections()
		}
	}
	e.RequireNoClientErrors(t, w)
}
