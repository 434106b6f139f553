package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// PostgreSQL presents one certificate to clients and replicas alike, and a server certificate lacks the addresses by which the nodes
// connect. libpq and PgBouncer can neither pin a certificate nor verify another name. They therefore use verify-ca with a file in which
// name constraints restrict each CA to the expected names.

// ServerTrustPath returns the path of the output of [ServerTrust]. The file exists only while a server certificate is installed.
func (d Dir) ServerTrustPath() string { return filepath.Join(d.Path, "server-trust.crt") }

// PostgresVerification returns the sslmode and sslrootcert with which libpq and PgBouncer authenticate a node's PostgreSQL.
func (d Dir) PostgresVerification() (mode, caFile string) {
	if _, err := os.Stat(d.ServerTrustPath()); err == nil {
		return "verify-ca", d.ServerTrustPath()
	}
	return "verify-full", d.CAPath()
}

// AcceptServerCert makes c accept the installed server certificate, besides the certificates that c accepts for its ServerName.
func (d Dir) AcceptServerCert(c *tls.Config) {
	trust, err := os.ReadFile(d.ServerTrustPath())
	if err != nil {
		return
	}
	next := c.VerifyConnection
	c.InsecureSkipVerify = true // VerifyConnection replaces the standard verification
	c.VerifyConnection = func(cs tls.ConnectionState) (err error) {
		leaf := cs.PeerCertificates[0]
		if bytes.Contains(trust, pinLine(leaf)) {
			return nil
		}
		cs.VerifiedChains, err = leaf.Verify(x509.VerifyOptions{Roots: c.RootCAs, DNSName: c.ServerName})
		if err != nil || next == nil {
			return err
		}
		return next(cs)
	}
}

func pinLine(leaf *x509.Certificate) []byte {
	return fmt.Appendf(nil, "# Server certificate %x\n", sha256.Sum256(leaf.Raw))
}

// ServerTrust returns an OpenSSL CA file that trusts the cluster's CAs only for the data nodes, and the issuer of each chain only for
// the names in that chain's certificate.
func ServerTrust(clusterCAs []*x509.Certificate, dataNodes []string, chains ...Chain) (text []byte, err error) {
	for _, ca := range clusterCAs {
		if text, err = appendAnchor(text, ca, nameConstraints{Permitted: commonNames(dataNodes...)}); err != nil {
			return nil, err
		}
	}
	for _, chain := range chains {
		var leaves []*x509.Certificate // OpenSSL tries only one entry for each issuer
		for _, other := range chains {
			if bytes.Equal(other[1].RawSubjectPublicKeyInfo, chain[1].RawSubjectPublicKeyInfo) {
				leaves = append(leaves, other[0])
			}
		}
		if text, err = appendAnchor(append(text, pinLine(chain[0])...), chain[1], constraintsFor(leaves)); err != nil {
			return nil, err
		}
	}
	return text, nil
}

// nameConstraints is the extension of RFC 5280, section 4.2.1.10. crypto/x509 cannot encode constraints on the subject.
type nameConstraints struct {
	Permitted []subtree `asn1:"tag:0"`
	Excluded  []subtree `asn1:"optional,tag:1"`
}

type subtree struct{ Name asn1.RawValue }

// Tags of GeneralName.
const tagEmail, tagDNS, tagSubject, tagURI, tagIP = 1, 2, 4, 6, 7

func newSubtree[T string | []byte](tag int, name T) subtree {
	return subtree{asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, IsCompound: tag == tagSubject, Bytes: []byte(name)}}
}

func commonNames(names ...string) (out []subtree) {
	for _, name := range append([]string{"none.invalid"}, names...) { // an empty list would permit all subjects
		der, _ := asn1.Marshal(pkix.Name{CommonName: name}.ToRDNSequence()) // cannot fail for a node name
		out = append(out, newSubtree(tagSubject, der))
	}
	return out
}

func constraintsFor(leaves []*x509.Certificate) nameConstraints {
	// A type of name without an entry is unrestricted, so each type starts with a name that cannot exist.
	c := nameConstraints{Permitted: append(commonNames(), newSubtree(tagEmail, "invalid"), newSubtree(tagURI, "invalid"),
		newSubtree(tagIP, []byte{0, 0, 0, 0, 255, 255, 255, 255}))}
	var names []string
	for _, leaf := range leaves {
		names = append(names, leaf.DNSNames...)
		if len(leaf.Subject.Names) > 0 {
			c.Permitted = append(c.Permitted, newSubtree(tagSubject, leaf.RawSubject))
		}
		for _, part := range leaf.Subject.Names {
			if part.Type.Equal(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}) { // emailAddress
				c.Permitted = append(c.Permitted, newSubtree(tagEmail, fmt.Sprint(part.Value)))
			}
		}
		for _, ip := range leaf.IPAddresses {
			c.Permitted = append(c.Permitted, newSubtree(tagIP, append(bytes.Clone(ip), bytes.Repeat([]byte{255}, len(ip))...)))
		}
	}
	for _, name := range names {
		c.Permitted = append(c.Permitted, newSubtree(tagDNS, name))
		if !hasSubdomain(names, name) { // a permitted name includes its subdomains
			c.Excluded = append(c.Excluded, newSubtree(tagDNS, "."+name))
		}
	}
	return c
}

// appendAnchor appends a restricted copy of ca. OpenSSL ends a chain at a TRUSTED CERTIFICATE and does not check that certificate's
// signature, so a fixed key signs the copy and keeps the file reproducible.
func appendAnchor(text []byte, ca *x509.Certificate, c nameConstraints) ([]byte, error) {
	constraints, err := asn1.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode the names of the server certificate: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: ca.SerialNumber, RawSubject: ca.RawSubject, SubjectKeyId: ca.SubjectKeyId, NotBefore: time.Unix(0, 0),
		NotAfter: ca.NotAfter, KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
		ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 30}, Critical: true, Value: constraints}},
	}
	signer := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(nil, template, &x509.Certificate{RawSubject: ca.RawIssuer}, ca.PublicKey, signer)
	if err != nil {
		return nil, fmt.Errorf("restrict the CA %q: %w", ca.Subject, err)
	}
	const trustedForServers = "\x30\x0c\x30\x0a\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x01" // as by openssl x509 -addtrust serverAuth
	return append(text, pem.EncodeToMemory(&pem.Block{Type: "TRUSTED CERTIFICATE", Bytes: append(der, trustedForServers...)})...), nil
}
