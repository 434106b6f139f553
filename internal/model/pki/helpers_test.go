package pki

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"
)

const (
	clusterA = "0b8f9b5e-4a3e-4c0e-9a53-0d6c1f6f2a11"
	clusterB = "7d1f3c22-91c4-4b7b-8f0e-55a4b1c2d3e4"
	// serverName is in every spec from specFor.
	serverName  = "db.example.test"
	testTimeout = time.Minute
)

func newCA(t *testing.T, clusterID string, now time.Time) *CA {
	t.Helper()
	ca, err := NewCA(clusterID, "main", now)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func specFor(clusterID, node string, r Role) LeafSpec {
	return LeafSpec{
		Identity:   Identity{ClusterID: clusterID, Node: node, Role: r},
		CommonName: node,
		DNSNames:   []string{node, serverName},
		IPs:        []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("::1")},
	}
}

func issue(t *testing.T, ca *CA, spec LeafSpec, now time.Time) Bundle {
	t.Helper()
	key, csr, err := NewKeyAndCSR(spec.CommonName)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := ca.Sign(csr, spec, now)
	if err != nil {
		t.Fatal(err)
	}
	b, err := ParseBundle(Bundle{KeyPEM: key, CertPEM: leaf, CAPEM: ca.CertPEM()}.Encode())
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// traversableTempDir returns a temporary directory that other users can traverse.
func traversableTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "pgha-pki-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	if err := os.Chmod(dir, 0o711); err != nil {
		t.Fatal(err)
	}
	return dir
}

// newDir returns a Dir with the CA and a new bundle for each role.
func newDir(t *testing.T, ca *CA, owners map[Role]Owner, roles ...Role) Dir {
	t.Helper()
	d := Dir{Path: traversableTempDir(t) + "/pki", Owners: owners}
	if err := d.WriteCA(ca.CertPEM()); err != nil {
		t.Fatal(err)
	}
	for _, r := range roles {
		if err := d.WriteBundle(r, issue(t, ca, specFor(ca.ClusterID(), "n1", r), time.Now())); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func newReloader(t *testing.T, d Dir, r Role) *Reloader {
	t.Helper()
	rl, err := NewReloader(d, r, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return rl
}

// serve writes the line "ok" after each successful handshake. onHandshake, if not nil, receives the result of every handshake.
func serve(t *testing.T, cfg *tls.Config, onHandshake func(error)) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer conn.Close()
				conn.SetDeadline(time.Now().Add(testTimeout))
				c := tls.Server(conn, cfg)
				err := c.Handshake()
				if onHandshake != nil {
					onHandshake(err)
				}
				if err == nil {
					_, _ = io.WriteString(c, "ok\n") // the client reports any failure
					c.Close()
				}
			})
		}
	})
	t.Cleanup(func() { ln.Close(); wg.Wait() })
	return ln.Addr().String()
}

// handshake dials addr like net/http, with its host as the default server name. It then reads serve's reply, because only a read
// tells a TLS 1.3 client that it was rejected.
func handshake(addr string, cfg *tls.Config) (tls.ConnectionState, error) {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: testTimeout}, "tcp", addr, cfg)
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(testTimeout))
	buf := make([]byte, 3)
	if _, err := io.ReadFull(conn, buf); err != nil {
		return tls.ConnectionState{}, err
	}
	if string(buf) != "ok\n" {
		return tls.ConnectionState{}, fmt.Errorf("server answered %q", buf)
	}
	return conn.ConnectionState(), nil
}

func withServerName(cfg *tls.Config, name string) *tls.Config {
	c := cfg.Clone()
	c.ServerName = name
	return c
}
