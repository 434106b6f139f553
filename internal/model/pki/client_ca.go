package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"path/filepath"
	"time"
)

// ClientKeyBits is the size of a database user's key. The key is RSA because every driver can read that.
const ClientKeyBits = 3072

// PostgresTrustPath returns the path of PostgreSQL's ssl_ca_file, which holds the cluster's CAs and their client CAs.
func (d Dir) PostgresTrustPath() string { return filepath.Join(d.Path, "postgres-ca.crt") }

// ClientCA signs the certificates of database users. It is a separate root that only PostgreSQL trusts,
// because etcd and Patroni accept any certificate that the cluster's CA has signed.
type ClientCA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// ClientCA derives the client CA from the key of ca, so that both are shared, restored and rotated together.
// A change to the derivation or to the subject would invalidate all issued certificates.
func (ca *CA) ClientCA() (*ClientCA, error) {
	key, err := deriveClientKey(ca.key)
	if err != nil {
		return nil, fmt.Errorf("derive the key of the client CA: %w", err)
	}
	id, err := keyID(&key.PublicKey)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: fmt.Sprintf("pgha client CA %x", id[:8])}, SubjectKeyId: id,
		NotBefore: ca.cert.NotBefore, NotAfter: ca.cert.NotAfter,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}
	// Without a random source, ECDSA signs by RFC 6979, and every node gets the same certificate.
	der, err := x509.CreateCertificate(nil, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, fmt.Errorf("create the client CA: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse the client CA: %w", err)
	}
	return &ClientCA{cert, key}, nil
}

func deriveClientKey(parent *ecdsa.PrivateKey) (*ecdsa.PrivateKey, error) {
	secret, err := parent.Bytes()
	if err != nil {
		return nil, err
	}
	for {
		if secret, err = hkdf.Key(sha256.New, secret, nil, "pgha client CA", 32); err != nil {
			return nil, err
		}
		// One value in 2^32 exceeds the order of the curve.
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), secret); err == nil {
			return key, nil
		}
	}
}

// CertPEM returns the certificate of the client CA.
func (ca *ClientCA) CertPEM() []byte { return certPEM(ca.cert) }

// Sign issues a PEM certificate for a database user, and returns its expiry, which is never later than the CA's.
// The caller must refuse the common names that pg_ident.conf maps to pgha's own roles.
func (ca *ClientCA) Sign(user string, key *rsa.PublicKey, now time.Time, lifetime time.Duration) ([]byte, time.Time, error) {
	if now.Before(ca.cert.NotBefore) || now.After(ca.cert.NotAfter) {
		return nil, time.Time{}, fmt.Errorf("the CA is not valid at %s: check the clock and pgha cert list", formatTime(now))
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: user},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(min(lifetime, ca.cert.NotAfter.Sub(now))).Truncate(time.Second),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, key, ca.key)
	if err != nil {
		return nil, time.Time{}, fmt.Errorf("sign the certificate of user %q: %w", user, err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemCertificate, Bytes: der}), template.NotAfter, nil
}
