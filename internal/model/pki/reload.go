package pki

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"
)

// tlsMaterial is a consistent snapshot of a bundle and ca.crt.
type tlsMaterial struct {
	bundleRaw, caRaw []byte
	cert             *tls.Certificate // leaf and CA, so that a joiner can check its pin
	pool             *x509.CertPool
	clusterID        string
}

// Reloader reloads a role's certificate and the trusted CAs from disk at each handshake. Reading and comparing two 1 KB files is
// cheaper than the handshake's signature and, unlike timestamps, cannot miss a change. If the files are invalid, it keeps the
// last valid contents and logs the reason once. It starts no goroutine and holds no file descriptor.
type Reloader struct {
	dir  Dir
	role Role
	log  *slog.Logger

	mu      sync.Mutex
	cur     *tlsMaterial
	lastErr string
}

// NewReloader reads the certificate of a role; it fails when the bundle or
// ca.crt is missing or broken, or when they do not belong together.
func NewReloader(d Dir, r Role, log *slog.Logger) (*Reloader, error) {
	m, err := loadMaterial(d, r, nil)
	if err != nil {
		return nil, fmt.Errorf("load %s certificate: %w", r, err)
	}
	return &Reloader{dir: d, role: r, log: log.With("component", "pki"), cur: m}, nil
}

// loadMaterial returns old itself when the files have not changed since.
func loadMaterial(d Dir, r Role, old *tlsMaterial) (*tlsMaterial, error) {
	bundleRaw, err := os.ReadFile(d.BundlePath(r))
	if err != nil {
		return nil, err
	}
	caRaw, err := os.ReadFile(d.CAPath())
	if err != nil {
		return nil, err
	}
	if old != nil && bytes.Equal(bundleRaw, old.bundleRaw) && bytes.Equal(caRaw, old.caRaw) {
		return old, nil
	}
	b, err := ParseBundle(bundleRaw)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", d.BundlePath(r), err)
	}
	cas, clusterID, err := parseTrust(caRaw)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", d.CAPath(), err)
	}
	// A new CA and its bundle are written separately. Keep the old pair until the new files match.
	if _, err := findIssuer(b.Leaf, cas); err != nil {
		return nil, fmt.Errorf("%s does not chain to %s: %w", d.BundlePath(r), d.CAPath(), err)
	}
	cert, err := tls.X509KeyPair(append(bytes.Clone(b.CertPEM), b.CAPEM...), b.KeyPEM)
	if err != nil {
		return nil, fmt.Errorf("use %s: %w", d.BundlePath(r), err)
	}
	return &tlsMaterial{bundleRaw: bundleRaw, caRaw: caRaw, cert: &cert, pool: newCertPool(cas), clusterID: clusterID}, nil
}

// current returns the material for a new handshake.
func (r *Reloader) current() *tlsMaterial {
	r.mu.Lock()
	defer r.mu.Unlock()
	m, err := loadMaterial(r.dir, r.role, r.cur)
	if err != nil {
		if msg := err.Error(); msg != r.lastErr {
			r.lastErr = msg
			r.log.Error("certificate cannot be reloaded, the last good one stays in use", "role", r.role, "error", err)
		}
		return r.cur
	}
	r.lastErr = ""
	if m != r.cur {
		r.cur = m
		r.log.Info("certificate reloaded", "role", r.role, "serial", m.cert.Leaf.SerialNumber.Text(16),
			"expires", formatTime(m.cert.Leaf.NotAfter))
	}
	return m
}

// ServerConfig returns a TLS server configuration that presents this role's leaf and CA, and verifies client certificates against
// ca.crt according to clientAuth. Both files are reloaded at each handshake. Use PeerIdentity to identify the client.
//
// It requires TLS 1.3, because all clients are members or joining nodes. Resumption is disabled, because a resumed session would
// outlive its certificates. HTTP/2 is disabled, because no member uses it and it adds attack surface.
func (r *Reloader) ServerConfig(clientAuth tls.ClientAuthType) *tls.Config {
	base := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		ClientAuth:             clientAuth,
		NextProtos:             []string{"http/1.1"},
		SessionTicketsDisabled: true,
	}
	base.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		m := r.current()
		c := base.Clone()
		c.GetConfigForClient = nil
		c.Certificates = []tls.Certificate{*m.cert}
		c.ClientCAs = m.pool
		return c, nil
	}
	return base
}

// ClientConfig returns a TLS 1.3 client configuration that reloads this role's leaf at each handshake. It verifies the server's
// chain against ca.crt and its names against ServerName, which is required; tls.Dial, net/http and grpc set it to the dialed name
// or address. The server must belong to this cluster (ErrOtherCluster) and pass verify, if not nil. The CAs are read only once,
// so long-lived clients should use DialTLS.
func (r *Reloader) ClientConfig(verify func(Identity) error) *tls.Config {
	m := r.current()
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		RootCAs:    m.pool,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return r.current().cert, nil
		},
		VerifyConnection: func(cs tls.ConnectionState) error {
			id, err := PeerIdentity(cs)
			if err != nil {
				return fmt.Errorf("verify server: %w", err)
			}
			if id.ClusterID != m.clusterID {
				return fmt.Errorf("verify server: %w: found %s, want %s", ErrOtherCluster, id.ClusterID, m.clusterID)
			}
			if verify == nil {
				return nil
			}
			if err := verify(id); err != nil {
				return fmt.Errorf("verify server %s: %w", id, err)
			}
			return nil
		},
	}
}

// DialTLS returns a dialer for [net/http.Transport] that calls ClientConfig for each connection, so that a long-lived client
// picks up changes to ca.crt. timeout covers both the connection and the handshake.
func (r *Reloader) DialTLS(
	timeout time.Duration, verify func(Identity) error,
) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		d := tls.Dialer{Config: r.ClientConfig(verify)}
		return d.DialContext(ctx, network, addr)
	}
}

// TrustPEM returns the contents of the ca.crt that is in use.
func (r *Reloader) TrustPEM() []byte { return bytes.Clone(r.current().caRaw) }
