package pki

import (
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// PinnedConfig returns the TLS configuration for a joining node, which has no CA or certificate yet, only the CA pin (see PinOf)
// and cluster ID from its token. The handshake succeeds only if the server's chain ends in that cluster's pinned CA, and the leaf
// is a currently valid node certificate signed by it. onCA, if not nil, then receives the CA certificate, before any data is
// sent. Host names are not checked: the node may dial any address of a member, and the pin is the stronger proof.
//
// Errors wrap ErrPinMismatch (also for a leaf that the pinned CA did not sign) or ErrOtherCluster. Other errors mean an expired
// certificate or a wrong role.
func PinnedConfig(pin [32]byte, clusterID string, onCA func(caPEM []byte)) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		// The usual verification needs the CA beforehand; verifyPinned replaces
		// it, in VerifyConnection, which runs at every handshake.
		InsecureSkipVerify: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			ca, err := verifyPinned(cs.PeerCertificates, pin, clusterID, time.Now())
			if err != nil {
				return fmt.Errorf("verify server: %w", err)
			}
			if onCA != nil {
				onCA(certPEM(ca))
			}
			return nil
		},
	}
}

// UnpinnedConfig returns the TLS configuration for a client that does not know the CA yet and authenticates it by other means
// over the connection. The chain must pass the other checks of PinnedConfig; onCA then receives the CA's pin and cluster ID. No
// secret may be sent over the connection.
func UnpinnedConfig(onCA func(pin [32]byte, clusterID string)) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // as in PinnedConfig
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) == 0 {
				return errors.New("verify server: no certificate presented")
			}
			ca := cs.PeerCertificates[len(cs.PeerCertificates)-1]
			pin := spkiHash(ca)
			clusterID, err := checkCA(ca)
			if err == nil {
				_, err = verifyPinned(cs.PeerCertificates, pin, clusterID, time.Now())
			}
			if err != nil {
				return fmt.Errorf("verify server: %w", err)
			}
			onCA(pin, clusterID)
			return nil
		},
	}
}

// verifyPinned verifies chain and returns its root CA.
func verifyPinned(chain []*x509.Certificate, pin [32]byte, clusterID string, now time.Time) (*x509.Certificate, error) {
	if len(chain) == 0 {
		return nil, errors.New("no certificate presented")
	}
	leaf, ca := chain[0], chain[len(chain)-1]
	if have := spkiHash(ca); subtle.ConstantTimeCompare(have[:], pin[:]) != 1 {
		return nil, fmt.Errorf("%w: pin of %q is %x, want %x", ErrPinMismatch, ca.Subject, have, pin)
	}
	caCluster, err := checkCA(ca)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPinMismatch, err)
	}
	if caCluster != clusterID {
		return nil, fmt.Errorf("%w: CA of %s, want %s", ErrOtherCluster, caCluster, clusterID)
	}
	if err := checkIssuer(leaf, ca); err != nil {
		return nil, fmt.Errorf("%w: certificate of %q: %w", ErrPinMismatch, leaf.Subject, err)
	}
	if _, err := leaf.Verify(x509.VerifyOptions{
		Roots: newCertPool([]*x509.Certificate{ca}), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}); err != nil {
		return nil, fmt.Errorf("certificate valid from %s to %s, current time is %s: %w",
			formatTime(leaf.NotBefore), formatTime(leaf.NotAfter), formatTime(now), err)
	}
	id, err := IdentityOf(leaf)
	if err != nil {
		return nil, err
	}
	if id.ClusterID != clusterID {
		return nil, fmt.Errorf("%w: certificate of %s, want %s", ErrOtherCluster, id, clusterID)
	}
	if !id.Role.IsNode() {
		return nil, fmt.Errorf("certificate is for role %q, want a node certificate", id.Role)
	}
	return ca, nil
}
