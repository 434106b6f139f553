package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// Validity is the period in which a certificate is accepted.
type Validity struct{ NotBefore, NotAfter time.Time }

// ValidityOf returns the period in which all the certificates are valid.
func ValidityOf(chain ...*x509.Certificate) (v Validity) {
	for i, c := range chain {
		if i == 0 || c.NotBefore.After(v.NotBefore) {
			v.NotBefore = c.NotBefore
		}
		if i == 0 || c.NotAfter.Before(v.NotAfter) {
			v.NotAfter = c.NotAfter
		}
	}
	return v
}

// Excludes reports whether a host whose clock shows t rejects the certificate. The zero Validity excludes nothing.
func (v Validity) Excludes(t time.Time) bool {
	return t.Before(v.NotBefore) || !v.NotAfter.IsZero() && t.After(v.NotAfter)
}

// Validity returns the period of the certificate that is in use.
func (r *Reloader) Validity() Validity { return ValidityOf(r.current().cert.Leaf) }

// UndatedConfig returns a TLS client configuration that accepts the named node's certificate whatever the local clock shows. It verifies
// everything else, and presents no certificate. It serves only to read that node's clock: no secret may be sent over the connection.
func (r *Reloader) UndatedConfig(node string) *tls.Config {
	m := r.current()
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // VerifyConnection replaces the usual verification
		VerifyConnection:   func(cs tls.ConnectionState) error { return m.verifyUndated(cs.PeerCertificates, node) },
	}
}

func (m *tlsMaterial) verifyUndated(chain []*x509.Certificate, node string) error {
	if len(chain) == 0 {
		return errors.New("verify server: no certificate presented")
	}
	leaf := chain[0]
	// No certificate outlives its CA, so both are valid at this time.
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: m.pool, CurrentTime: leaf.NotAfter}); err != nil {
		return fmt.Errorf("verify server: %w", err)
	}
	id, err := IdentityOf(leaf)
	if err != nil {
		return fmt.Errorf("verify server: %w", err)
	}
	if id.ClusterID != m.clusterID || id.Node != node || !id.Role.IsNode() {
		return fmt.Errorf("verify server: found %s, want the node certificate of %s", id, node)
	}
	return nil
}
