// Package externalca issues certificates as a company's or a public CA does.
package externalca

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"testing"
	"time"
)

// Name is the default name of a server certificate.
const Name = "db.example.test"

// Cert is a certificate with its key. The zero value issues self-signed certificates.
type Cert struct {
	PEM, KeyPEM string
	cert        *x509.Certificate
	key         crypto.Signer
}

// CA issues the certificate of a CA.
func (c Cert) CA(t *testing.T, name string) Cert {
	t.Helper()
	return c.Server(t, 0, func(ca *x509.Certificate) {
		ca.Subject.CommonName, ca.IsCA, ca.KeyUsage = name, true, x509.KeyUsageCertSign
		ca.DNSNames, ca.ExtKeyUsage = nil, nil
	})
}

// Server issues a server certificate for [Name]. With rsaBits 0, the key is ECDSA.
func (c Cert) Server(t *testing.T, rsaBits int, changes ...func(*x509.Certificate)) (out Cert) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	var err error
	if rsaBits > 0 {
		out.key, err = rsa.GenerateKey(rand.Reader, rsaBits)
	} else {
		out.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	must(err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: Name}, DNSNames: []string{Name}, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, 90),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, change := range changes {
		change(template)
	}
	if c.cert == nil {
		c.cert, c.key = template, out.key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.cert, out.key.Public(), c.key)
	must(err)
	out.cert, err = x509.ParseCertificate(der)
	must(err)
	key, err := x509.MarshalPKCS8PrivateKey(out.key)
	must(err)
	out.PEM = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	out.KeyPEM = string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	return out
}
