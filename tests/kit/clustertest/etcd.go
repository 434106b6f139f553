package clustertest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pgha/internal/model/pki"
	"pgha/tests/kit/lab"
)

// EtcdClient connects to a data node's etcd with the node's own certificate.
func (c *Cluster) EtcdClient(t testing.TB, host string) *clientv3.Client {
	t.Helper()
	client, err := DialEtcd(c.Host(host))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() }) // the cluster is shutting down too
	return client
}

// DialEtcd is EtcdClient outside a test. The caller closes the client.
func DialEtcd(h *lab.Host) (*clientv3.Client, error) {
	b, err := pki.Dir{Path: h.Path("/var/lib/pgha/pki")}.Bundle(pki.RoleNode)
	if err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(b.CertPEM, b.KeyPEM)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(b.CAPEM) {
		return nil, errors.New("the node's certificate has no CA")
	}
	const addr = "127.0.0.1:2379" // etcd serves only local clients
	return clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + addr}, Logger: zap.NewNop(), DialTimeout: 10 * time.Second,
		TLS: &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: pool, ServerName: h.Addr().String(), MinVersion: tls.VersionTLS13},
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(RetryEtcdUnavailable),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				return h.Dial(ctx, "tcp", addr)
			})},
	})
}

// MaxEtcdAttempts limits the attempts of an etcd request that times out or is rejected because of a leader change.
const MaxEtcdAttempts = 4

// RetryEtcdUnavailable is a gRPC interceptor that tries a request up to MaxEtcdAttempts times while etcd is unavailable.
func RetryEtcdUnavailable(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	err := invoke(ctx, method, req, reply, cc, opts...)
	for tries := 1; status.Code(err) == codes.Unavailable && tries < MaxEtcdAttempts; tries++ {
		err = invoke(ctx, method, req, reply, cc, opts...)
	}
	return err
}
