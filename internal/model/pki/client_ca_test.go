package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"testing"
	"time"
)

func TestClientCertificateDoesNotChainToClusterCA(t *testing.T) {
	now := time.Now()
	ca := newCA(t, "11111111-2222-3333-4444-555555555555", now)
	signer, err1 := ca.ClientCA()
	onOtherNode, err2 := ca.ClientCA()
	key, err3 := rsa.GenerateKey(rand.Reader, 2048)
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	if !signer.cert.Equal(onOtherNode.cert) {
		t.Error("two nodes derive different client CAs")
	}
	const user = "Zoë,CN=pgha-admin"
	text, expiry, err1 := signer.Sign(user, &key.PublicKey, now, 2*CALifetime)
	cert, err2 := parseCert(text)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	if cert.Subject.CommonName != user || !expiry.Equal(ca.cert.NotAfter) || !expiry.Equal(cert.NotAfter) {
		t.Errorf("issued for %q until %s", cert.Subject, expiry)
	}
	valid := func(root *x509.Certificate, usage x509.ExtKeyUsage) bool {
		_, err := cert.Verify(x509.VerifyOptions{
			Roots: newCertPool([]*x509.Certificate{root}), Intermediates: newCertPool([]*x509.Certificate{signer.cert}),
			KeyUsages: []x509.ExtKeyUsage{usage},
		})
		return err == nil
	}
	if !valid(signer.cert, x509.ExtKeyUsageClientAuth) || valid(signer.cert, x509.ExtKeyUsageServerAuth) {
		t.Error("the certificate must be valid for clients only")
	}
	if valid(ca.cert, x509.ExtKeyUsageAny) {
		t.Error("etcd and Patroni would accept the certificate")
	}
	if _, _, err := signer.Sign(user, &key.PublicKey, now.Add(2*CALifetime), time.Hour); err == nil {
		t.Error("an expired CA has signed")
	}
}

// Issued certificates depend on this value.
func TestClientKeyDerivationIsStable(t *testing.T) {
	parent, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), bytes.Repeat([]byte{1}, 32))
	if err != nil {
		t.Fatal(err)
	}
	key, err := deriveClientKey(parent)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := key.Bytes(); err != nil ||
		hex.EncodeToString(got) != "caade3681762d1f1e07c9edd51283cc4ae10c76adacbb20f25f362e5bf6d2fae" {
		t.Errorf("derived %x, %v", got, err)
	}
}
