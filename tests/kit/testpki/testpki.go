// Package testpki makes throwaway certificates for tests, so that they depend
// on nothing but the standard library.
package testpki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// CA signs test certificates.
type CA struct {
	Cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// New makes a CA.
func New(t *testing.T) *CA {
	t.Helper()
	key := newKey(t)
	template := &x509.Certificate{
		SerialNumber: serial(t), Subject: pkix.Name{CommonName: "test CA"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	return &CA{Cert: sign(t, template, template, key, key), key: key}
}

// Write makes a leaf for the given common name and addresses, puts certificate,
// key and CA into one file in dir and returns its path.
func (ca *CA) Write(t *testing.T, dir, cn string, ips ...string) string {
	t.Helper()
	cert, key := ca.issue(t, cn, ips)
	return writeFile(t, filepath.Join(dir, cn+".pem"), 0o600, cert, key)
}

// issue returns a new certificate and its key in PEM format. Each host is an IP address or a DNS name.
func (ca *CA) issue(t *testing.T, cn string, hosts []string) (certPEM, keyPEM []byte) {
	t.Helper()
	key := newKey(t)
	template := &x509.Certificate{
		SerialNumber: serial(t), Subject: pkix.Name{CommonName: cn},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	leaf := sign(t, template, ca.Cert, key, ca.key) // the parsed CA carries the key identifier
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return encodeCert(leaf), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

func encodeCert(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
}

func writeFile(t *testing.T, path string, mode os.FileMode, parts ...[]byte) string {
	t.Helper()
	if err := os.WriteFile(path, slices.Concat(parts...), mode); err != nil {
		t.Fatal(err)
	}
	return path
}

// WriteCA puts the CA's certificate into a file in dir and returns its path.
func (ca *CA) WriteCA(t *testing.T, dir string) string {
	t.Helper()
	return writeFile(t, filepath.Join(dir, "ca.pem"), 0o644, encodeCert(ca.Cert))
}

// Client returns the TLS configuration of a client with a fresh certificate.
func (ca *CA) Client(t *testing.T, cn string) *tls.Config {
	t.Helper()
	cfg := ca.ClientTLS(t, ca.Write(t, t.TempDir(), cn))
	cfg.MinVersion = tls.VersionTLS13
	return cfg
}

// ClientTLS returns a configuration that trusts the CA. Unless bundle is empty, it presents the certificate in that file.
func (ca *CA) ClientTLS(t *testing.T, bundle string) *tls.Config {
	t.Helper()
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	cfg.RootCAs.AddCert(ca.Cert)
	if bundle != "" {
		cert, err := tls.LoadX509KeyPair(bundle, bundle)
		if err != nil {
			t.Fatal(err)
		}
		cfg.Certificates = []tls.Certificate{cert}
	}
	return cfg
}

// Dir is a CA that writes its files to one directory, for programs that run as other users.
type Dir struct {
	*CA
	File string // the CA's certificate
}

// NewDir creates a CA and writes its certificate to dir.
func NewDir(t *testing.T, dir string) *Dir {
	t.Helper()
	ca := New(t)
	return &Dir{CA: ca, File: ca.WriteCA(t, dir)}
}

// WriteBundle writes a new key, its certificate and the CA to one file owned by uid and gid, and returns the path.
func (d *Dir) WriteBundle(t *testing.T, name, cn string, uid, gid int, hosts ...string) string {
	t.Helper()
	cert, key := d.issue(t, cn, hosts)
	path := writeFile(t, filepath.Join(filepath.Dir(d.File), name), 0o600, key, cert, encodeCert(d.Cert))
	if err := os.Chown(path, uid, gid); err != nil {
		t.Fatal(err)
	}
	return path
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func serial(t *testing.T) *big.Int {
	t.Helper()
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func sign(t *testing.T, template, parent *x509.Certificate, key, signer *ecdsa.PrivateKey) *x509.Certificate {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}
