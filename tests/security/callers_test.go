//go:build full

package security

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"pgha/internal/model/pki"
	"pgha/tests/clustertest"
)

// caller is somebody who knocks at the cluster's ports, with a certificate or
// without.
type caller string

const (
	nobody caller = "no certificate"
	// data and witness are members; the rest of a member's certificates are for
	// other work than pgha's own.
	data      caller = "a data node's certificate"
	witness   caller = "the witness's certificate"
	postgres  caller = "PostgreSQL's certificate"
	haproxy   caller = "HAProxy's certificate"
	patroni   caller = "Patroni's certificate"
	admin     caller = "the operator's certificate"
	former    caller = "the certificate of a witness that has left"
	unlisted  caller = "a data node's certificate, of a name on no roster"
	foreign   caller = "a certificate of another cluster"
	expired   caller = "an expired certificate"
	copied    caller = "a certificate with the right identity, of another CA"
	selfmade  caller = "a self-signed certificate with the right identity"
	unusable  caller = "a certificate of the CA that is for servers only"
	signerCrt caller = "a certificate that another of the CA's leaves has signed"
	// These have no certificate.
	password caller = "the admin password"
	scraper  caller = "the token of monitoring systems"
)

// bad are those that no port takes.
var bad = []caller{foreign, expired, copied, selfmade, unusable, signerCrt}

// everybody who has a good certificate, and who has none.
var good = []caller{nobody, data, witness, postgres, haproxy, patroni, admin, former, unlisted}

// callers holds everybody's certificate. node and other are the data nodes: the
// roles' certificates are other's, as if it called node.
type callers struct {
	c           *clustertest.Cluster
	pool        *x509.CertPool
	node, other string
	certs       map[caller]tls.Certificate
	own         map[caller]tls.Certificate // node's own, by role
	with        map[caller]func(*http.Request)
}

// newCallers makes or finds everybody's certificate. formerPKI is the directory
// that a member had which has left.
func newCallers(t *testing.T, c *clustertest.Cluster, nodeName, otherName string, formerPKI pki.Dir) *callers {
	t.Helper()
	k := &callers{c: c, node: nodeName, other: otherName, certs: map[caller]tls.Certificate{}, own: map[caller]tls.Certificate{}}
	var err error
	if k.pool, err = c.CA(nodeName); err != nil {
		t.Fatal(err)
	}
	for who, role := range map[caller]pki.Role{data: pki.RoleNode, postgres: pki.RolePostgres, haproxy: pki.RoleHAProxy, patroni: pki.RolePatroni, admin: pki.RoleAdmin} {
		k.certs[who] = pair(t, clustertest.PKI(c.Bed, otherName), role)
		k.own[who] = pair(t, clustertest.PKI(c.Bed, nodeName), role)
	}
	k.certs[witness] = pair(t, clustertest.PKI(c.Bed, "witness"), pki.RoleWitness)
	k.certs[former] = pair(t, formerPKI, pki.RoleWitness)

	id := identityOf(t, k.certs[data])
	now := time.Now()
	ca := clustertest.LoadCA(t, c.Bed, nodeName)
	spec := func(node string) pki.LeafSpec {
		return pki.LeafSpec{
			Identity: pki.Identity{ClusterID: id.ClusterID, Node: node, Role: pki.RoleNode}, CommonName: node,
			DNSNames: []string{node}, IPs: []netip.Addr{netip.MustParseAddr(c.Addr(otherName))}, Lifetime: time.Hour,
		}
	}
	k.certs[unlisted] = signed(t, ca, spec("n9"), now)
	// As early as the CA can have signed, for a second.
	brief := spec(otherName)
	brief.Lifetime = time.Second
	k.certs[expired] = signed(t, ca, brief, parse(t, ca.CertPEM()).NotBefore.Add(time.Second))

	strange := spec(otherName)
	strange.Identity.ClusterID = uuid.NewString()
	k.certs[foreign] = signed(t, newCA(t, strange.Identity.ClusterID, now), strange, now)
	k.certs[copied] = signed(t, newCA(t, id.ClusterID, now), spec(otherName), now)

	like := parse(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: k.certs[data].Certificate[0]}))
	caKey, err := ca.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(caKey)
	caSigner, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	k.certs[selfmade] = handmade(t, like, nil, nil, nil)
	k.certs[unusable] = handmade(t, like, parse(t, ca.CertPEM()), caSigner, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth})
	byLeaf := handmade(t, like, like, k.certs[data].PrivateKey, nil)
	byLeaf.Certificate = append(byLeaf.Certificate, like.Raw)
	k.certs[signerCrt] = byLeaf
	return k
}

func pair(t *testing.T, d pki.Dir, role pki.Role) tls.Certificate {
	t.Helper()
	b, err := d.Bundle(role)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(b.CertPEM, b.KeyPEM)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func identityOf(t *testing.T, c tls.Certificate) pki.Identity {
	t.Helper()
	id, err := pki.IdentityOf(c.Leaf)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func newCA(t *testing.T, clusterID string, now time.Time) *pki.CA {
	t.Helper()
	ca, err := pki.NewCA(clusterID, "main", now)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func signed(t *testing.T, ca *pki.CA, spec pki.LeafSpec, now time.Time) tls.Certificate {
	t.Helper()
	key, csr, err := pki.NewKeyAndCSR(spec.CommonName)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := ca.Sign(csr, spec, now)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(leaf, key)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func parse(t *testing.T, data []byte) *x509.Certificate {
	t.Helper()
	block, _ := pem.Decode(data)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// handmade is a certificate that says what like says, of a new key, signed by
// parent, or by itself, with other usages if some are given.
func handmade(t *testing.T, like, parent *x509.Certificate, by any, usage []x509.ExtKeyUsage) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if usage == nil {
		usage = like.ExtKeyUsage
	}
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: like.Subject.CommonName},
		NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: usage, BasicConstraintsValid: true,
		DNSNames: like.DNSNames, IPAddresses: like.IPAddresses, URIs: []*url.URL{like.URIs[0]},
	}
	if parent == nil {
		parent, by = tmpl, key
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, parent, &key.PublicKey, by)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

// config is the TLS of a client that verifies server and presents who's
// certificate.
func (k *callers) config(who caller, server string) *tls.Config {
	cfg := &tls.Config{RootCAs: k.pool, ServerName: server, MinVersion: tls.VersionTLS12}
	if cert, ok := k.certs[who]; ok {
		// Presented whatever the server says that it takes.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}
	return cfg
}

type dialer func(ctx context.Context, network, addr string) (net.Conn, error)

func client(dial dialer, cfg *tls.Config) *http.Client {
	return &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: dial, TLSClientConfig: cfg, DisableKeepAlives: true}}
}

// refusedByTLS stands in tables for a connection that comes to nothing.
const refusedByTLS = -1

// ask returns the status of an answer, or refusedByTLS.
func ask(t *testing.T, c *http.Client, method, target, body string, change func(*http.Request)) (status int, text string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, target, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if change != nil {
		change(req)
	}
	resp, err := c.Do(req)
	if err != nil {
		if turnedAway(err) {
			return refusedByTLS, err.Error()
		}
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil && !turnedAway(err) { // a reset can overtake the end of an answer too
		return 0, err.Error()
	}
	return resp.StatusCode, string(data)
}

// turnedAway tells whether the server ended the connection for want of a
// certificate that it likes. A reset can overtake the alert that says so, and
// etcd's port for peers closes without one.
func turnedAway(err error) bool {
	var op *net.OpError
	switch {
	case hungUp(err.Error()), errors.Is(err, io.EOF):
		return true
	case errors.Is(err, io.ErrUnexpectedEOF): // the kernel tells of a reset once: if the writer has heard it, the reader finds an end
		return true
	case strings.Contains(fmt.Sprint(err), "server closed idle connection"): // net/http's word for an EOF before the request
		return true
	case errors.As(err, &op) && op.Op == "remote error":
		return strings.Contains(op.Error(), "certificate")
	}
	return false
}

// formerMember has a host join as a witness and leave, and returns the
// certificates that it had.
func formerMember(t *testing.T, c *clustertest.Cluster) pki.Dir {
	t.Helper()
	if err := c.AddHosts(t.Context(), "w2"); err != nil {
		t.Fatal(err)
	}
	var token struct{ Token string }
	clustertest.Decode(t, c.MustRun(t, "n1", "token", "create", "--witness", "--json"), &token)
	if _, err := c.Join(clustertest.Within(t, clustertest.Timeout), "w2", token.Token, "--witness"); err != nil {
		t.Fatal(err)
	}
	kept := pki.Dir{Path: t.TempDir()}
	for _, path := range []string{kept.CAPath(), kept.BundlePath(pki.RoleWitness)} {
		data, err := os.ReadFile(strings.Replace(path, kept.Path, clustertest.PKI(c.Bed, "w2").Path, 1))
		if err == nil {
			err = os.WriteFile(path, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	c.MustRun(t, "w2", "leave", "--yes")
	return kept
}

// hungUp tells whether an error is that the server has ended the connection while
// the client still sent. Which of the three it is depends on who was faster: the
// client's own side is closed as soon as it has read the end.
func hungUp(err string) bool {
	return strings.Contains(err, syscall.ECONNRESET.Error()) || strings.Contains(err, syscall.EPIPE.Error()) ||
		strings.Contains(err, net.ErrClosed.Error())
}
