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
	"pgha/tests/kit/clustertest"
)

// caller identifies a test client by the credential that it presents.
type caller string

const (
	anonymous caller = "no certificate"
	// dataNodeCert and witnessCert identify members. A member's other certificates are not for the daemon's use.
	dataNodeCert     caller = "a data node's certificate"
	witnessCert      caller = "the witness's certificate"
	postgresCert     caller = "PostgreSQL's certificate"
	haproxyCert      caller = "HAProxy's certificate"
	patroniCert      caller = "Patroni's certificate"
	adminCert        caller = "the operator's certificate"
	formerMemberCert caller = "the certificate of a witness that has left"
	nonMemberCert    caller = "a data node's certificate, of a name on no roster"
	otherClusterCert caller = "a certificate of another cluster"
	expiredCert      caller = "an expired certificate"
	wrongCACert      caller = "a certificate with the right identity, of another CA"
	selfSignedCert   caller = "a self-signed certificate with the right identity"
	serverOnlyCert   caller = "a certificate of the CA that is for servers only"
	leafSignedCert   caller = "a certificate that another of the CA's leaves has signed"
	// These callers have no certificate.
	adminPassword caller = "the admin password"
	scrapeToken   caller = "the token of monitoring systems"
)

// invalidCallers have certificates that no port accepts.
var invalidCallers = []caller{otherClusterCert, expiredCert, wrongCACert, selfSignedCert, serverOnlyCert, leafSignedCert}

// validCallers have a valid certificate, or none.
var validCallers = []caller{anonymous, dataNodeCert, witnessCert, postgresCert, haproxyCert,
	patroniCert, adminCert, formerMemberCert, nonMemberCert}

// endpointSuite holds every caller's credentials. node and peer are the data nodes; the role certificates in certs are peer's, as
// if peer called node.
type endpointSuite struct {
	c              *clustertest.Cluster
	caPool         *x509.CertPool
	node, peer     string
	certs          map[caller]tls.Certificate
	localCerts     map[caller]tls.Certificate // node's own certificates, by role
	authenticators map[caller]func(*http.Request)
}

// newEndpointSuite issues or loads every caller's certificate. formerPKI is the PKI directory of a member that has left.
func newEndpointSuite(t *testing.T, c *clustertest.Cluster, nodeName, peerName string, formerPKI pki.Dir) *endpointSuite {
	t.Helper()
	k := &endpointSuite{c: c, node: nodeName, peer: peerName, certs: map[caller]tls.Certificate{}, localCerts: map[caller]tls.Certificate{}}
	var err error
	if k.caPool, err = c.CA(nodeName); err != nil {
		t.Fatal(err)
	}
	for identity, role := range map[caller]pki.Role{dataNodeCert: pki.RoleNode, postgresCert: pki.RolePostgres,
		haproxyCert: pki.RoleHAProxy, patroniCert: pki.RolePatroni, adminCert: pki.RoleAdmin} {
		k.certs[identity] = loadKeyPair(t, clustertest.PKI(c.Bed, peerName), role)
		k.localCerts[identity] = loadKeyPair(t, clustertest.PKI(c.Bed, nodeName), role)
	}
	k.certs[witnessCert] = loadKeyPair(t, clustertest.PKI(c.Bed, "witness"), pki.RoleWitness)
	k.certs[formerMemberCert] = loadKeyPair(t, formerPKI, pki.RoleWitness)

	id := identityOf(t, k.certs[dataNodeCert])
	now := time.Now()
	ca := clustertest.LoadCA(t, c.Bed, nodeName)
	spec := func(node string) pki.LeafSpec {
		return pki.LeafSpec{
			Identity: pki.Identity{ClusterID: id.ClusterID, Node: node, Role: pki.RoleNode}, CommonName: node,
			DNSNames: []string{node}, IPs: []netip.Addr{netip.MustParseAddr(c.Addr(peerName))}, Lifetime: time.Hour,
		}
	}
	k.certs[nonMemberCert] = issueCert(t, ca, spec("n9"), now)
	// Valid for one second at the start of the CA's validity.
	shortLived := spec(peerName)
	shortLived.Lifetime = time.Second
	k.certs[expiredCert] = issueCert(t, ca, shortLived, parseCert(t, ca.CertPEM()).NotBefore.Add(time.Second))

	foreignSpec := spec(peerName)
	foreignSpec.Identity.ClusterID = uuid.NewString()
	k.certs[otherClusterCert] = issueCert(t, newCA(t, foreignSpec.Identity.ClusterID, now), foreignSpec, now)
	k.certs[wrongCACert] = issueCert(t, newCA(t, id.ClusterID, now), spec(peerName), now)

	original := parseCert(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: k.certs[dataNodeCert].Certificate[0]}))
	caKey, err := ca.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(caKey)
	caSigner, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	k.certs[selfSignedCert] = cloneCert(t, original, nil, nil, nil)
	k.certs[serverOnlyCert] = cloneCert(t, original, parseCert(t, ca.CertPEM()), caSigner, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth})
	byLeaf := cloneCert(t, original, original, k.certs[dataNodeCert].PrivateKey, nil)
	byLeaf.Certificate = append(byLeaf.Certificate, original.Raw)
	k.certs[leafSignedCert] = byLeaf
	return k
}

func loadKeyPair(t *testing.T, d pki.Dir, role pki.Role) tls.Certificate {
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

func issueCert(t *testing.T, ca *pki.CA, spec pki.LeafSpec, now time.Time) tls.Certificate {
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

func parseCert(t *testing.T, data []byte) *x509.Certificate {
	t.Helper()
	block, _ := pem.Decode(data)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// cloneCert issues a certificate with original's identity and a new key. It is self-signed if parent is nil. A non-nil usage
// replaces the extended key usages.
func cloneCert(t *testing.T, original, parent *x509.Certificate, signer any, usage []x509.ExtKeyUsage) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if usage == nil {
		usage = original.ExtKeyUsage
	}
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: original.Subject.CommonName},
		NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: usage, BasicConstraintsValid: true,
		DNSNames: original.DNSNames, IPAddresses: original.IPAddresses, URIs: []*url.URL{original.URIs[0]},
	}
	if parent == nil {
		parent, signer = tmpl, key
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, parent, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

// tlsConfig returns a client configuration that verifies server and presents identity's certificate.
func (s *endpointSuite) tlsConfig(identity caller, server string) *tls.Config {
	cfg := &tls.Config{RootCAs: s.caPool, ServerName: server, MinVersion: tls.VersionTLS12}
	if cert, ok := s.certs[identity]; ok {
		// Present the certificate even if the server does not list its CA.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}
	return cfg
}

type dialer func(ctx context.Context, network, addr string) (net.Conn, error)

func newHTTPClient(dial dialer, cfg *tls.Config) *http.Client {
	return &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: dial, TLSClientConfig: cfg, DisableKeepAlives: true}}
}

// refusedByTLS is the pseudo status code of a rejected connection.
const refusedByTLS = -1

// doRequest returns the response's status and body. The status is refusedByTLS for a rejected connection and 0 for other errors.
func doRequest(t *testing.T, c *http.Client, method, target, body string, modify func(*http.Request)) (status int, text string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, target, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if modify != nil {
		modify(req)
	}
	resp, err := c.Do(req)
	if err != nil {
		if isTLSRejection(err) {
			return refusedByTLS, err.Error()
		}
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil && !isTLSRejection(err) { // a reset can also overtake the end of a response
		return 0, err.Error()
	}
	return resp.StatusCode, string(data)
}

// isTLSRejection reports whether the server closed the connection for lack of an acceptable certificate. A reset can overtake the
// TLS alert, and etcd's peer port sends no alert.
func isTLSRejection(err error) bool {
	var op *net.OpError
	switch {
	case isConnectionClosed(err.Error()), errors.Is(err, io.EOF):
		return true
	case errors.Is(err, io.ErrUnexpectedEOF): // a reset is reported once: if the writer got it, the reader sees EOF
		return true
	case strings.Contains(fmt.Sprint(err), "server closed idle connection"): // net/http's error for an EOF before the request
		return true
	case errors.As(err, &op) && op.Op == "remote error":
		return strings.Contains(op.Error(), "certificate")
	}
	return false
}

// createFormerMember lets a witness join and leave, and returns a copy of its certificates.
func createFormerMember(t *testing.T, c *clustertest.Cluster) pki.Dir {
	t.Helper()
	if err := c.AddHosts(t.Context(), "w2"); err != nil {
		t.Fatal(err)
	}
	var token struct{ Token string }
	clustertest.Decode(t, c.MustRun(t, "n1", "token", "create", "--witness", "--json"), &token)
	if _, err := c.Join(clustertest.Within(t, clustertest.Timeout), "w2", token.Token, "--witness"); err != nil {
		t.Fatal(err)
	}
	saved := pki.Dir{Path: t.TempDir()}
	for _, path := range []string{saved.CAPath(), saved.BundlePath(pki.RoleWitness)} {
		data, err := os.ReadFile(strings.Replace(path, saved.Path, clustertest.PKI(c.Bed, "w2").Path, 1))
		if err == nil {
			err = os.WriteFile(path, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	c.MustRun(t, "w2", "leave", "--yes")
	return saved
}

// isConnectionClosed reports whether err means that the server closed the connection while the client was sending. A race decides
// between the three errors: the client closes its own side as soon as it reads EOF.
func isConnectionClosed(err string) bool {
	return strings.Contains(err, syscall.ECONNRESET.Error()) || strings.Contains(err, syscall.EPIPE.Error()) ||
		strings.Contains(err, net.ErrClosed.Error())
}
