package pki

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"time"

	"pgha/internal/base/memo"
)

// Lifetimes of certificates.
const (
	LeafLifetime = 90 * 24 * time.Hour
	CALifetime   = 10 * 365 * 24 * time.Hour
	// WitnessLifetime lets a witness return after months offline. A data node can renew its own expired certificate, but a
	// witness must authenticate to a data node to renew.
	WitnessLifetime = 2 * 365 * 24 * time.Hour
	// CARotationWindow is how long before its expiry a CA should be rotated. All its certificates expire with it, which breaks
	// every connection between nodes.
	CARotationWindow = 365 * 24 * time.Hour
)

const (
	// backdate lets a peer whose clock is a little behind accept a new certificate.
	backdate = 5 * time.Minute
	// caBackdate keeps a CA usable that was created under a fast clock. Unlike a leaf, it cannot be replaced without its clients.
	caBackdate = CALifetime

	pemCertificate = "CERTIFICATE"
	pemKey         = "PRIVATE KEY"
	pemRequest     = "CERTIFICATE REQUEST"

	// X.520 allows 64 characters in a common name.
	maxCommonName = 64
	caNamePrefix  = "pgha CA "
)

// dnsRE matches host names. It also allows underscores, which node names may contain and verifiers accept, and a leading wildcard
// label for load balancers.
var dnsRE = regexp.MustCompile(`^(\*\.)?[a-z0-9_]([a-z0-9_-]*[a-z0-9_])?(\.[a-z0-9_]([a-z0-9_-]*[a-z0-9_])?)*$`)

// CA is a cluster's CA certificate with its private key. It is safe for concurrent use.
type CA struct {
	cert      *x509.Certificate
	key       *ecdsa.PrivateKey
	clusterID string
}

// NewCA creates a cluster's CA: ECDSA P-256, path length 0, valid for CALifetime from now. clusterID is a lower-case UUID.
// clusterName is a display name of 1 to 56 printable ASCII characters.
func NewCA(clusterID, clusterName string, now time.Time) (*CA, error) {
	if err := validateClusterID(clusterID); err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}
	if err := validateText("cluster name", clusterName, maxCommonName-len(caNamePrefix)); err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate CA key: %w", err)
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	ski, err := keyID(&key.PublicKey)
	if err != nil {
		return nil, err
	}
	tmpl := &x509.Certificate{
		SerialNumber: serial,
		// The UUID makes the issuer name unique, so that verifiers and logs distinguish clusters with the same name.
		Subject:               pkix.Name{CommonName: caNamePrefix + clusterName, SerialNumber: clusterID},
		NotBefore:             now.Add(-caBackdate),
		NotAfter:              now.Add(CALifetime),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
		SubjectKeyId:          ski,
		AuthorityKeyId:        ski,
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, &key.PublicKey, key)
	if err != nil {
		return nil, fmt.Errorf("create CA certificate: %w", err)
	}
	// The parsed certificate, not the template, becomes the parent of leaves:
	// only it holds the key identifier that leaves must refer to.
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse new CA certificate: %w", err)
	}
	return &CA{cert: cert, key: key, clusterID: clusterID}, nil
}

// LoadCA loads a CA from its PEM certificate and PEM PKCS8 key. It rejects a certificate that is not a cluster CA and a key that
// does not match. The validity period is checked only by Sign.
func LoadCA(certPEM, keyPEM []byte) (*CA, error) {
	cert, clusterID, err := parseCA(certPEM)
	if err != nil {
		return nil, fmt.Errorf("load CA: %w", err)
	}
	key, err := parseKey(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("load CA key: %w", err)
	}
	if err := checkKeyMatch(key, cert); err != nil {
		return nil, fmt.Errorf("load CA: %w", err)
	}
	return &CA{cert: cert, key: key, clusterID: clusterID}, nil
}

// CertPEM returns the CA's certificate.
func (ca *CA) CertPEM() []byte { return certPEM(ca.cert) }

// KeyPEM returns the CA's private key as plaintext PKCS8. The caller must encrypt it before storing or sending it.
func (ca *CA) KeyPEM() ([]byte, error) { return encodeKey(ca.key) }

// ClusterID returns the UUID of the cluster that the CA signs for.
func (ca *CA) ClusterID() string { return ca.clusterID }

// PinOf returns the SHA-256 of the subject public key info of the CA that signs,
// the first in a trust file. It stays the same when a CA is renewed with its key.
func PinOf(trustPEM []byte) ([32]byte, error) {
	cas, _, err := parseTrust(trustPEM)
	if err != nil {
		return [32]byte{}, fmt.Errorf("pin: %w", err)
	}
	return spkiHash(cas[0]), nil
}

// LeafSpec specifies the contents of a leaf certificate. The server chooses them; the CSR contributes only the public key.
type LeafSpec struct {
	Identity   Identity
	CommonName string // PostgreSQL maps it to a database user; at most 64 printable ASCII characters
	DNSNames   []string
	IPs        []netip.Addr
	// IPsAsDNSNames also lists the IPs as DNS names, the only place where libpq before version 15 matches them.
	IPsAsDNSNames bool
	Lifetime      time.Duration // 0 means LeafLifetime
	// Include extends the certificate's validity to this period. A zero bound is ignored.
	Include Validity
}

// Sign issues the certificate that spec describes for the key in a PEM
// certificate request, valid from five minutes before now and never longer than
// the CA. Every attribute and extension of the request is ignored. It refuses a
// request whose signature does not verify or whose key is not ECDSA of at least
// 256 bits, a malformed spec, an identity of another cluster (ErrOtherCluster)
// and a now outside the CA's own validity.
func (ca *CA) Sign(csrPEM []byte, spec LeafSpec, now time.Time) ([]byte, error) {
	pub, err := csrPublicKey(csrPEM)
	if err != nil {
		return nil, fmt.Errorf("sign certificate for %s: %w", spec.Identity, err)
	}
	tmpl, err := ca.leafTemplate(spec, now)
	if err != nil {
		return nil, fmt.Errorf("sign certificate for %s: %w", spec.Identity, err)
	}
	tmpl.SubjectKeyId, err = keyID(pub)
	if err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, ca.cert, pub, ca.key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate for %s: %w", spec.Identity, err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemCertificate, Bytes: der}), nil
}

// leafTemplate validates spec and converts it to a certificate template.
func (ca *CA) leafTemplate(spec LeafSpec, now time.Time) (*x509.Certificate, error) {
	if err := spec.validate(); err != nil {
		return nil, err
	}
	if spec.Identity.ClusterID != ca.clusterID {
		return nil, fmt.Errorf("%w: the request is for %s, but this CA signs for %s",
			ErrOtherCluster, spec.Identity.ClusterID, ca.clusterID)
	}
	if now.Before(ca.cert.NotBefore) || now.After(ca.cert.NotAfter) {
		return nil, fmt.Errorf("the CA is valid from %s to %s, but the current time is %s: check the clock",
			formatTime(ca.cert.NotBefore), formatTime(ca.cert.NotAfter), formatTime(now))
	}
	validity := ca.leafValidity(spec, now)
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	tmpl := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: spec.CommonName},
		NotBefore:    validity.NotBefore,
		NotAfter:     validity.NotAfter,
		KeyUsage:     x509.KeyUsageDigitalSignature,
		// Both usages: etcd uses one certificate as peer server and client, and
		// its gateway as a client of itself.
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
		DNSNames:              spec.signedNames(),
		URIs:                  []*url.URL{spec.Identity.uri()},
	}
	for _, ip := range spec.ips() {
		tmpl.IPAddresses = append(tmpl.IPAddresses, net.IP(ip.AsSlice()))
	}
	return tmpl, nil
}

func (ca *CA) leafValidity(spec LeafSpec, now time.Time) Validity {
	v := Validity{NotBefore: now.Add(-backdate), NotAfter: now.Add(cmp.Or(spec.Lifetime, LeafLifetime))}
	if spec.Include.NotAfter.After(v.NotAfter) {
		v.NotAfter = spec.Include.NotAfter
	}
	if v.NotAfter.After(ca.cert.NotAfter) {
		v.NotAfter = ca.cert.NotAfter
		return v // with an earlier start, it could be due for renewal at once
	}
	if from := spec.Include.NotBefore; !from.IsZero() && from.Before(v.NotBefore) {
		v.NotBefore = from
	}
	return v
}

func (s LeafSpec) validate() error {
	if err := s.Identity.Validate(); err != nil {
		return err
	}
	if err := validateText("common name", s.CommonName, maxCommonName); err != nil {
		return err
	}
	if s.Lifetime < 0 {
		return fmt.Errorf("lifetime %s is negative", s.Lifetime)
	}
	for _, name := range s.DNSNames {
		if _, err := netip.ParseAddr(name); err == nil {
			return fmt.Errorf("name %q is an address: list it as an IP address, not as a DNS name", name)
		}
		if len(name) > 253 || !dnsRE.MatchString(strings.ToLower(name)) {
			return fmt.Errorf("name %q is not a DNS name", name)
		}
	}
	for _, ip := range s.IPs {
		if !ip.IsValid() || ip.Zone() != "" || ip.IsUnspecified() {
			return fmt.Errorf("address %q cannot be used in a certificate", ip)
		}
	}
	return nil
}

// NewKeyAndCSR makes an ECDSA P-256 key (PKCS8) and a certificate request for it.
func NewKeyAndCSR(commonName string) (keyPEM, csrPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate key: %w", err)
	}
	if keyPEM, err = encodeKey(key); err != nil {
		return nil, nil, err
	}
	csrPEM, err = CSRFor(keyPEM, commonName)
	return keyPEM, csrPEM, err
}

// CSRFor creates a CSR for an existing key from NewKeyAndCSR, so that a retried join is recognized by its keys.
func CSRFor(keyPEM []byte, commonName string) (csrPEM []byte, err error) {
	key, err := parseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	req := &x509.CertificateRequest{Subject: pkix.Name{CommonName: commonName}}
	der, err := x509.CreateCertificateRequest(rand.Reader, req, key)
	if err != nil {
		return nil, fmt.Errorf("create certificate request: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemRequest, Bytes: der}), nil
}

// csrPublicKey returns a CSR's public key after verifying proof of possession.
func csrPublicKey(csrPEM []byte) (*ecdsa.PublicKey, error) {
	der, err := decodeSingleBlock(csrPEM, pemRequest)
	if err != nil {
		return nil, err
	}
	req, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, fmt.Errorf("parse certificate request: %w", err)
	}
	pub, ok := req.PublicKey.(*ecdsa.PublicKey)
	if !ok {
		return nil, fmt.Errorf("certificate request has an %s key, want ECDSA", req.PublicKeyAlgorithm)
	}
	if bits := pub.Params().BitSize; bits < 256 {
		return nil, fmt.Errorf("certificate request has a key of %d bits, want 256 or more", bits)
	}
	if err := req.CheckSignature(); err != nil {
		return nil, fmt.Errorf("check signature of certificate request: %w", err)
	}
	return pub, nil
}

// checkCA verifies that cert is a cluster CA and returns the cluster ID. It checks the self-signature because a pin covers only
// the key: otherwise another host could present the CA's public key in a forged certificate.
func checkCA(cert *x509.Certificate) (clusterID string, err error) {
	if !cert.BasicConstraintsValid || !cert.IsCA {
		return "", fmt.Errorf("certificate %q is not a CA", cert.Subject)
	}
	if err := checkIssuer(cert, cert); err != nil {
		return "", fmt.Errorf("certificate %q is not self-signed: %w", cert.Subject, err)
	}
	if err := validateClusterID(cert.Subject.SerialNumber); err != nil {
		return "", fmt.Errorf("certificate %q is not a pgha CA: %w", cert.Subject, err)
	}
	return cert.Subject.SerialNumber, nil
}

func parseCA(data []byte) (*x509.Certificate, string, error) {
	cert, err := parseCert(data)
	if err != nil {
		return nil, "", err
	}
	clusterID, err := checkCA(cert)
	if err != nil {
		return nil, "", err
	}
	return cert, clusterID, nil
}

// signatureCache holds the verified pairs of certificate and CA. A node reads its certificates many times a minute.
var signatureCache memo.Cache[[2][sha256.Size]byte, struct{}]

// checkIssuer checks the issuer name and signature, but not the validity period.
func checkIssuer(leaf, ca *x509.Certificate) error {
	if !bytes.Equal(leaf.RawIssuer, ca.RawSubject) {
		return fmt.Errorf("issued by %q, want %q", leaf.Issuer, ca.Subject)
	}
	pair := [2][sha256.Size]byte{sha256.Sum256(leaf.Raw), sha256.Sum256(ca.Raw)}
	_, err := signatureCache.Get(pair, func() (struct{}, error) { return struct{}{}, leaf.CheckSignatureFrom(ca) })
	if err != nil {
		return fmt.Errorf("issued by a CA with key %x, want %x: %w", leaf.AuthorityKeyId, ca.SubjectKeyId, err)
	}
	return nil
}

func newSerial() (*big.Int, error) {
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 128))
	if err != nil {
		return nil, fmt.Errorf("generate serial number: %w", err)
	}
	return n, nil
}

// keyID is RFC 7093's method 1: 160 bits of the SHA-256 of the public key.
func keyID(pub *ecdsa.PublicKey) ([]byte, error) {
	point, err := pub.Bytes()
	if err != nil {
		return nil, fmt.Errorf("encode public key: %w", err)
	}
	sum := sha256.Sum256(point)
	return sum[:20], nil
}

func spkiHash(cert *x509.Certificate) [32]byte {
	return sha256.Sum256(cert.RawSubjectPublicKeyInfo)
}

func validateText(label, s string, maxLen int) error {
	if s == "" || len(s) > maxLen {
		return fmt.Errorf("%s %q: use 1 to %d characters", label, s, maxLen)
	}
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' {
			return fmt.Errorf("%s %q: use printable ASCII characters only", label, s)
		}
	}
	return nil
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
