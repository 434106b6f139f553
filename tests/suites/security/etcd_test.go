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

	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testbed"
)

const etcdClientAddr = "127.0.0.1:2379"

// TestEtcd checks etcd's authorization by certificate, and that it does not hinder the cluster. It must run first in this package
// because it counts refusals in the logs.
func TestEtcd(t *testing.T) {
	e := &etcdSuite{Cluster: clustertest.Shared(t, bin)}
	e.Setup(t, e.loadCA)
	e.Step(t, "the cluster works", e.testNormalOperation)
	e.Step(t, "forged keys of Patroni", e.testForgedPatroniKeys)
	e.Step(t, "forged settings", e.testForgedSettings)
	e.Step(t, "clients", e.testClientPort)
	e.Step(t, "peers", e.testPeerPort)
}

type etcdSuite struct {
	*clustertest.Cluster
	clusterID   string
	caPEM       []byte
	ca          *pki.CA
	nodeClients map[string]*clientv3.Client // with the node's own certificate
}

// loadCA loads n1's CA, so that the test can issue arbitrary certificates.
func (e *etcdSuite) loadCA(t *testing.T) {
	t.Helper()
	dir := e.Host("n1").Path("/var/lib/pgha/pki")
	key, err := cluster.LoadSealingKey(filepath.Join(dir, "sealing.key"))
	must.Succeed(t, err)
	encrypted, err := os.ReadFile(filepath.Join(dir, "ca.key.sealed"))
	must.Succeed(t, err)
	bundle, err := pki.Dir{Path: dir}.Bundle(pki.RoleNode)
	must.Succeed(t, err)
	id, err := pki.IdentityOf(bundle.Leaf)
	must.Succeed(t, err)
	keyPEM, err := cluster.DecryptCAKey(key, id.ClusterID, encrypted)
	must.Succeed(t, err)
	e.clusterID, e.caPEM = id.ClusterID, bundle.CAPEM
	e.ca, err = pki.LoadCA(bundle.CAPEM, keyPEM)
	must.Succeed(t, err)
}

// issueTLSConfig returns a client configuration with a new certificate from ca.
func (e *etcdSuite) issueTLSConfig(
	t *testing.T, ca *pki.CA, node string, role pki.Role, addr netip.Addr, lifetime time.Duration, at time.Time,
) *tls.Config {
	t.Helper()
	key, csr, err := pki.NewKeyAndCSR(node)
	must.Succeed(t, err)
	leaf, err := ca.Sign(csr, pki.LeafSpec{
		Identity:   pki.Identity{ClusterID: ca.ClusterID(), Node: node, Role: role},
		CommonName: node, IPs: []netip.Addr{addr}, Lifetime: lifetime,
	}, at)
	must.Succeed(t, err)
	cert, err := tls.X509KeyPair(leaf, key)
	must.Succeed(t, err)
	cfg := e.anonymousTLSConfig(t)
	cfg.Certificates = []tls.Certificate{cert}
	return cfg
}

func (e *etcdSuite) anonymousTLSConfig(t *testing.T) *tls.Config {
	t.Helper()
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(e.caPEM) {
		t.Fatal("the cluster's CA cannot be read")
	}
	return &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS13}
}

// loadTLSConfig returns a client configuration with one of the host's own certificates.
func (e *etcdSuite) loadTLSConfig(t *testing.T, host string, role pki.Role) *tls.Config {
	t.Helper()
	b, err := pki.Dir{Path: e.Host(host).Path("/var/lib/pgha/pki")}.Bundle(role)
	must.Succeed(t, err)
	cert, err := tls.X509KeyPair(b.CertPEM, b.KeyPEM)
	must.Succeed(t, err)
	cfg := e.anonymousTLSConfig(t)
	cfg.Certificates = []tls.Certificate{cert}
	return cfg
}

func (e *etcdSuite) otherClusterTLSConfig(t *testing.T, addr netip.Addr) *tls.Config {
	t.Helper()
	ca, err := pki.NewCA("99999999-9999-9999-9999-999999999999", "other", time.Now())
	must.Succeed(t, err)
	return e.issueTLSConfig(t, ca, "n1", pki.RoleNode, addr, time.Hour, time.Now())
}

// testNormalOperation checks that etcd refuses none of Patroni's requests, in routine operations or after a brief outage of the
// daemon and its etcd.
func (e *etcdSuite) testNormalOperation(t *testing.T, _ *testbed.Writer) {
	leader := e.AwaitHealthy(t).Leader
	e.MustRun(t, leader, "switchover")
	e.AwaitHealthy(t)
	e.MustRun(t, "n1", "config", "set", "postgresql.work_mem=9MB")
	e.MustRun(t, "n1", "restart", leader)
	e.AwaitHealthy(t)
	must.Succeed(t, e.Kill(leader))
	must.Succeed(t, e.Run(clustertest.Within(t, clustertest.Timeout), leader))
	e.AwaitHealthy(t)
	for _, h := range []string{"n1", "n2", "witness"} {
		if log := e.readDaemonLog(t, h); strings.Contains(log, "etcd has refused") {
			t.Errorf("etcd on %s has refused something that the cluster needs:\n%s", h, linesContaining(log, "etcd has refused"))
		}
	}
}

func (e *etcdSuite) readDaemonLog(t *testing.T, host string) string {
	t.Helper()
	data, err := os.ReadFile(e.Host(host).Path("/var/log/pgha/pgha.log"))
	must.Succeed(t, err)
	return string(data)
}

func linesContaining(log, substr string) string {
	var out []string
	for line := range strings.Lines(log) {
		if strings.Contains(line, substr) {
			out = append(out, line)
		}
	}
	return strings.Join(out, "")
}

// etcdCaller is a client identity and its expected outcome.
type etcdCaller struct {
	name string
	tls  *tls.Config
	want etcdOutcome
}

type etcdOutcome string

const (
	etcdServed        etcdOutcome = "served" // the request reached etcd
	etcdPatroniAccess etcdOutcome = "served as Patroni"
	etcdDenied        etcdOutcome = "denied"
	etcdTLSRejected   etcdOutcome = "refused by TLS"
	etcdNoResponse    etcdOutcome = "not answered"
)

// etcdRequest is an operation that can be sent over gRPC or the JSON gateway.
type etcdRequest struct {
	name           string
	grpcMethod     string
	gatewayPath    string
	req            func() proto.Message
	patroniAllowed bool
}

// testClientPort tries each certificate with each operation, over gRPC and over the
// gateway, on each data node.
func (e *etcdSuite) testClientPort(t *testing.T, w *testbed.Writer) {
	filtered := false // -run has excluded some certificates, so their refusals are not in the log
	e.nodeClients = map[string]*clientv3.Client{}
	for _, host := range []string{"n1", "n2"} {
		root, err := clientv3.New(clientv3.Config{
			Endpoints: []string{"https://" + etcdClientAddr}, TLS: e.loadTLSConfig(t, host, pki.RoleNode), Logger: zap.NewNop(),
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(e.dial(host)),
				grpc.WithChainUnaryInterceptor(clustertest.RetryEtcdUnavailable)},
		})
		must.Succeed(t, err)
		t.Cleanup(func() { _ = root.Close() })
		e.nodeClients[host] = root
		loopback, peer := netip.MustParseAddr("127.0.0.1"), clustertest.OtherDataNode(host)
		for _, c := range []etcdCaller{
			{"own node", e.loadTLSConfig(t, host, pki.RoleNode), etcdServed},
			{"Patroni", e.loadTLSConfig(t, host, pki.RolePatroni), etcdPatroniAccess},
			{"HAProxy", e.loadTLSConfig(t, host, pki.RoleHAProxy), etcdDenied},
			{"PostgreSQL", e.loadTLSConfig(t, host, pki.RolePostgres), etcdDenied},
			{"administrator", e.loadTLSConfig(t, host, pki.RoleAdmin), etcdDenied},
			{"other data node", e.loadTLSConfig(t, peer, pki.RoleNode), etcdDenied},
			{"other Patroni", e.loadTLSConfig(t, peer, pki.RolePatroni), etcdDenied},
			{"witness", e.loadTLSConfig(t, "witness", pki.RoleWitness), etcdDenied},
			{"old version witness", e.issueTLSConfig(t, e.ca, "witness", pki.RoleNode, loopback, time.Hour, time.Now()), etcdDenied},
			{"former member", e.issueTLSConfig(t, e.ca, "gone", pki.RoleNode, loopback, time.Hour, time.Now()), etcdDenied},
			{"expired", e.issueTLSConfig(t, e.ca, host, pki.RoleNode, loopback, time.Second, time.Now().Add(-time.Minute)),
				etcdTLSRejected},
			{"other cluster", e.otherClusterTLSConfig(t, loopback), etcdTLSRejected},
			{"no", e.anonymousTLSConfig(t), etcdTLSRejected},
		} {
			ran := false
			t.Run(host+" with "+c.name+" certificate", func(t *testing.T) {
				ran = true
				e.checkAllRequests(t, host, c)
			})
			filtered = filtered || !ran
		}
	}
	for _, host := range []string{"n1", "n2"} {
		log := e.readDaemonLog(t, host)
		for _, message := range []string{"etcd has refused patroni", "etcd has refused haproxy",
			"etcd has refused a connection from 127.0.0.1"} {
			if n := strings.Count(log, message); n < 1 && !filtered || n > 5 {
				t.Errorf("the log of %s says %d times that %s, want some and not each time", host, n, message)
			}
		}
	}
	e.RequireNoClientErrors(t, w)
}

func (e *etcdSuite) dial(host string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		return e.Host(host).Dial(ctx, "tcp", strings.TrimPrefix(addr, "https://"))
	}
}

// checkAllRequests sends every request as c over both protocols and checks the outcomes.
func (e *etcdSuite) checkAllRequests(t *testing.T, host string, c etcdCaller) {
	ctx := clustertest.Within(t, clustertest.Timeout)
	root := e.nodeClients[host]
	const foreignKey = "/test/foreign"
	_, err := root.Put(ctx, foreignKey, "untouched")
	must.Succeed(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, err := root.Delete(ctx, "/test/", clientv3.WithPrefix())
		if err != nil {
			t.Error(err)
		}
	})
	conn, err := grpc.NewClient("passthrough:///"+etcdClientAddr,
		grpc.WithTransportCredentials(credentials.NewTLS(withLoopbackServerName(c.tls))), grpc.WithContextDialer(e.dial(host)))
	must.Succeed(t, err)
	defer conn.Close()
	tr := &http.Transport{TLSClientConfig: withLoopbackServerName(c.tls),
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return e.Host(host).Dial(ctx, "tcp", addr)
		}}
	defer tr.CloseIdleConnections()

	for _, r := range e.requests(ctx, t, root, foreignKey) {
		want := c.want
		switch {
		case want == etcdPatroniAccess && r.patroniAllowed:
			want = etcdServed
		case want == etcdPatroniAccess:
			want = etcdDenied
		}
		for name, call := range map[string]func(etcdRequest) (etcdOutcome, string){
			"gRPC": func(r etcdRequest) (etcdOutcome, string) { return callEtcdGRPC(ctx, conn, r) },
			"JSON": func(r etcdRequest) (etcdOutcome, string) { return callEtcdGateway(ctx, tr, r) },
		} {
			got, detail := call(r)
			// A membership change that is in flight during an etcd leader change gets no response.
			for tries := 1; got == etcdNoResponse && tries < clustertest.MaxEtcdAttempts; tries++ {
				got, detail = call(r)
			}
			if got != want {
				t.Errorf("%s by %s: %s (%s), want %s", r.name, name, got, detail, want)
			}
		}
	}
	kv, err := root.Get(ctx, foreignKey)
	must.Succeed(t, err)
	if c.want != etcdServed && (len(kv.Kvs) != 1 || string(kv.Kvs[0].Value) != "untouched") {
		t.Errorf("%s has been changed: %v", foreignKey, kv.Kvs)
	}
}

func withLoopbackServerName(cfg *tls.Config) *tls.Config {
	cfg = cfg.Clone()
	cfg.ServerName = "127.0.0.1"
	return cfg
}

// requests returns the operations, ordered so that the node itself can run them all.
func (e *etcdSuite) requests(ctx context.Context, t *testing.T, root *clientv3.Client, foreignKey string) []etcdRequest {
	t.Helper()
	const patroniPrefix = "/service/main/"
	patroniKey := patroniPrefix + "test"
	lease := func() int64 {
		l, err := root.Grant(ctx, 60)
		must.Succeed(t, err)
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
		{"read Patroni's leader", pb.KV_Range_FullMethodName,
			"/v3/kv/range", fixed(&pb.RangeRequest{Key: []byte(patroniPrefix + "leader")}), true},
		{"read the tokens", pb.KV_Range_FullMethodName, "/v3/kv/range",
			fixed(&pb.RangeRequest{Key: []byte(cluster.Root), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(cluster.Root))}), false},
		{"read everything", pb.KV_Range_FullMethodName,
			"/v3/kv/range", fixed(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}), false},
		{"write a key of Patroni's", pb.KV_Put_FullMethodName, "/v3/kv/put", fixed(put(patroniKey)), true},
		{"write another", pb.KV_Put_FullMethodName, "/v3/kv/put", fixed(put(foreignKey)), false},
		{"transaction on Patroni's", pb.KV_Txn_FullMethodName, "/v3/kv/txn", fixed(txn(patroniKey, patroniKey)), true},
		{"transaction that compares another", pb.KV_Txn_FullMethodName, "/v3/kv/txn", fixed(txn(foreignKey, patroniKey)), false},
		{"transaction that writes another", pb.KV_Txn_FullMethodName, "/v3/kv/txn", fixed(txn(patroniKey, foreignKey)), false},
		{"delete a key of Patroni's", pb.KV_DeleteRange_FullMethodName,
			"/v3/kv/deleterange", fixed(&pb.DeleteRangeRequest{Key: []byte(patroniKey)}), true},
		{"delete another", pb.KV_DeleteRange_FullMethodName,
			"/v3/kv/deleterange", fixed(&pb.DeleteRangeRequest{Key: []byte(foreignKey)}), false},
		{"watch Patroni's", pb.Watch_Watch_FullMethodName, "/v3/watch", fixed(watch(patroniPrefix)), true},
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
		// Both changes are invalid, so an authorized caller only gets an error from etcd.
		{"add a member", pb.Cluster_MemberAdd_FullMethodName, "/v3/cluster/member/add", fixed(&pb.MemberAddRequest{
			PeerURLs: []string{"https://" + e.Addr("n1") + ":2380"}, IsLearner: true,
		}), false},
		{"remove a member", pb.Cluster_MemberRemove_FullMethodName,
			"/v3/cluster/member/remove", fixed(&pb.MemberRemoveRequest{ID: 1}), false},
		{"take a snapshot", pb.Maintenance_Snapshot_FullMethodName, "/v3/maintenance/snapshot", fixed(&pb.SnapshotRequest{}), false},
		{"compact", pb.KV_Compact_FullMethodName, "/v3/kv/compaction", func() proto.Message {
			r, err := root.Put(ctx, "/test/revision", "x")
			must.Succeed(t, err)
			return &pb.CompactionRequest{Revision: r.Header.Revision}
		}, false},
		{"defragment", pb.Maintenance_Defragment_FullMethodName, "/v3/maintenance/defragment", fixed(&pb.DefragmentRequest{}), false},
		{"list alarms", pb.Maintenance_Alarm_FullMethodName, "/v3/maintenance/alarm", fixed(&pb.AlarmRequest{}), false},
		{"ask for the state", pb.Maintenance_Status_FullMethodName, "/v3/maintenance/status", fixed(&pb.StatusRequest{}), false},
		{"list users", pb.Auth_UserList_FullMethodName, "/v3/auth/user/list", fixed(&pb.AuthUserListRequest{}), false},
		{"look whether users are on", pb.Auth_AuthStatus_FullMethodName, "/v3/auth/status", fixed(&pb.AuthStatusRequest{}), false},
	}
}

// callEtcdGRPC sends a request and waits for the first response.
func callEtcdGRPC(ctx context.Context, conn *grpc.ClientConn, r etcdRequest) (etcdOutcome, string) {
	ctx, cancel := context.WithTimeout(ctx, etcdRequestTimeout)
	defer cancel()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, r.grpcMethod)
	if err == nil {
		err = s.SendMsg(r.req())
	}
	if err == nil && r.grpcMethod != pb.Watch_Watch_FullMethodName { // a watch lasts only while the client's side is open
		err = s.CloseSend()
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = s.RecvMsg(&emptypb.Empty{}) // any response decodes as unknown fields
	}
	switch {
	case err == nil:
		return etcdServed, ""
	case strings.Contains(err.Error(), "etcdserver: "):
		return etcdServed, err.Error()
	case status.Code(err) == codes.PermissionDenied:
		return etcdDenied, err.Error()
	case status.Code(err) == codes.Unavailable && isEtcdTLSRejection(err.Error()):
		return etcdTLSRejected, err.Error()
	case status.Code(err) == codes.Unavailable:
		return etcdNoResponse, err.Error()
	}
	return etcdFailure(ctx), err.Error()
}

// etcdRequestTimeout allows for a busy machine.
const etcdRequestTimeout = 20 * time.Second

func etcdFailure(ctx context.Context) etcdOutcome {
	if ctx.Err() != nil {
		return etcdNoResponse
	}
	return etcdOutcome("failed")
}

// callEtcdGateway sends a request to the JSON gateway and reads the start of the response.
func callEtcdGateway(ctx context.Context, tr *http.Transport, r etcdRequest) (etcdOutcome, string) {
	ctx, cancel := context.WithTimeout(ctx, etcdRequestTimeout)
	defer cancel()
	body, err := protojson.Marshal(r.req())
	if err != nil {
		return etcdOutcome("failed"), err.Error()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+etcdClientAddr+r.gatewayPath, strings.NewReader(string(body)))
	if err != nil {
		return etcdOutcome("failed"), err.Error()
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		if isEtcdTLSRejection(err.Error()) {
			return etcdTLSRejected, err.Error()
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
		return etcdNoResponse, detail
	}
	return etcdOutcome("failed"), detail
}

// isEtcdTLSRejection reports whether the server aborted the handshake for lack of an acceptable certificate. The close can
// overtake the TLS alert.
func isEtcdTLSRejection(err string) bool {
	return strings.Contains(err, "remote error: tls:") && strings.Contains(err, "certificate") || isConnectionClosed(err)
}

// testPeerPort tries each certificate on etcd's peer port, from another member's address.
func (e *etcdSuite) testPeerPort(t *testing.T, w *testbed.Writer) {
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
			{"a data node's", e.issueTLSConfig(t, e.ca, from, pki.RoleNode, addr, time.Hour, now), true},
			{"a witness's", e.issueTLSConfig(t, e.ca, from, pki.RoleWitness, addr, time.Hour, now), true},
			{"Patroni's", e.issueTLSConfig(t, e.ca, from, pki.RolePatroni, addr, time.Hour, now), false},
			{"HAProxy's", e.issueTLSConfig(t, e.ca, from, pki.RoleHAProxy, addr, time.Hour, now), false},
			{"PostgreSQL's", e.issueTLSConfig(t, e.ca, from, pki.RolePostgres, addr, time.Hour, now), false},
			{"the administrator's", e.issueTLSConfig(t, e.ca, from, pki.RoleAdmin, addr, time.Hour, now), false},
			{"another host's", e.issueTLSConfig(t, e.ca, from, pki.RoleNode, netip.MustParseAddr("192.0.2.9"), time.Hour, now), false},
			{"an expired", e.issueTLSConfig(t, e.ca, from, pki.RoleNode, addr, time.Second, now.Add(-time.Minute)), false},
			{"another cluster's", e.otherClusterTLSConfig(t, addr), false},
			{"no", e.anonymousTLSConfig(t), false},
		} {
			tr := &http.Transport{TLSClientConfig: c.tls, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				return e.Host(from).Dial(ctx, "tcp", addr)
			}}
			for _, path := range []string{"/members", "/version", "/raft/probing", "/leases"} {
				req, err := http.NewRequestWithContext(clustertest.Within(t, time.Minute),
					http.MethodGet, "https://"+e.Addr(h)+":2380"+path, nil)
				must.Succeed(t, err)
				resp, err := tr.RoundTrip(req)
				if err == nil {
					_ = resp.Body.Close() // any response counts as served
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
