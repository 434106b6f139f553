package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// RoleServer names the file and the report of the server certificate: an external CA's certificate that clients see.
	// pgha's CA never signs this role.
	RoleServer Role = "server"
	// MaxServerCertSize limits the PEM text of a server certificate with its chain and key.
	MaxServerCertSize = 32 << 10
	// serverCertMargin allows for clock differences between the nodes.
	serverCertMargin = 5 * time.Minute
)

// Chain is a server certificate followed by its issuers.
type Chain []*x509.Certificate

// ParseChain reads the certificates of a PEM text and ignores all other blocks.
func ParseChain(text []byte) (chain Chain, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == pemCertificate {
			cert, err := parseCert(pem.EncodeToMemory(block))
			if err != nil {
				return nil, fmt.Errorf("%w: export the certificate again", err)
			}
			chain = append(chain, cert)
		}
	}
	return chain, nil
}

// PEM encodes the chain.
func (c Chain) PEM() (text []byte) {
	for _, cert := range c {
		text = append(text, certPEM(cert)...)
	}
	return text
}

// NotAfter returns the earliest expiry in the chain.
func (c Chain) NotAfter() time.Time {
	return slices.MinFunc(c, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}

// Usable reports whether a node may present the chain. Replicas would reject an expired certificate.
func (c Chain) Usable(now time.Time) bool {
	return len(c) > 0 && now.Add(serverCertMargin).Before(c.NotAfter())
}

// ParseServerCert reads and checks a private key, its certificate and the issuers, which may be in any order. Errors never quote the key.
func ParseServerCert(text []byte, now time.Time) (chain Chain, keyPEM []byte, err error) {
	certs, err := ParseChain(text)
	switch {
	case err != nil:
		return nil, nil, err
	case len(certs) == 0 || len(certs) != bytes.Count(text, []byte("BEGIN CERTIFICATE-")):
		return nil, nil, errors.New("a certificate is missing or damaged: pass complete PEM files, such as fullchain.pem and privkey.pem")
	case bytes.Contains(text, []byte("BEGIN ENCRYPTED")) || bytes.Contains(text, []byte("4,ENCRYPTED")):
		return nil, nil, errors.New("the private key is encrypted: decrypt the key with openssl pkey -in FILE -out plain.key")
	case bytes.Count(text, []byte("PRIVATE KEY-----")) != 2:
		return nil, nil, errors.New("exactly one complete private key is required: pass the key file once, such as privkey.pem")
	}
	// A file may still hold the previous certificate of the same key or CA.
	slices.SortStableFunc(certs, func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) })
	for _, cert := range certs {
		pair, err := tls.X509KeyPair(certPEM(cert), text)
		if err != nil {
			continue
		}
		der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
		if err != nil {
			return nil, nil, fmt.Errorf("encode private key: %w", err)
		}
		chain = Chain{cert}.withIssuers(certs)
		return chain, pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: der}), chain.check(now)
	}
	return nil, nil, errors.New("the private key is damaged or does not match the certificate: pass the key of the certificate's request")
}

func (c Chain) withIssuers(candidates Chain) Chain {
	last := c[len(c)-1]
	for _, ca := range candidates {
		if !slices.ContainsFunc(c, ca.Equal) && bytes.Equal(last.RawIssuer, ca.RawSubject) && last.CheckSignatureFrom(ca) == nil {
			return append(c, ca).withIssuers(candidates)
		}
	}
	return c
}

func (c Chain) check(now time.Time) error {
	leaf := c[0]
	switch {
	case leaf.IsCA || bytes.Equal(leaf.RawIssuer, leaf.RawSubject):
		return errors.New("the certificate is self-signed or a CA: request a server certificate from your CA")
	case slices.ContainsFunc(c, isWeak):
		return errors.New("a certificate has a weak or unsupported algorithm: use SHA-256, and ECDSA or RSA with at least 2048 bits")
	case len(c) < 2:
		return fmt.Errorf("the certificate of the issuer %q is missing: add the CA's chain file, or pass fullchain.pem", leaf.Issuer)
	case !c.Usable(now):
		return fmt.Errorf("the certificate or its chain is valid only until %s: renew the certificate", formatTime(c.NotAfter()))
	case len(leaf.DNSNames) == 0:
		return errors.New("the certificate has no DNS name: request one with a subjectAltName")
	}
	for _, name := range leaf.DNSNames {
		if hasSubdomain(leaf.DNSNames, name) {
			return fmt.Errorf("the certificate names both %q and a subdomain, so replicas would accept certificates of other subdomains: "+
				"request names of the same level, such as db1.example.com and db2.example.com", name)
		}
	}
	issuer := x509.NewCertPool()
	issuer.AddCert(c[1])
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: issuer, CurrentTime: now}); err != nil {
		return fmt.Errorf("%w: use a certificate that is valid now for server authentication", err)
	}
	return nil
}

// isWeak reports whether PostgreSQL or its clients may refuse to load cert. PostgreSQL would then fail to start.
func isWeak(cert *x509.Certificate) bool {
	weak := []x509.SignatureAlgorithm{x509.UnknownSignatureAlgorithm, x509.MD5WithRSA, x509.SHA1WithRSA, x509.ECDSAWithSHA1,
		x509.PureEd25519} // SCRAM's channel binding fails with Ed25519
	if slices.Contains(weak, cert.SignatureAlgorithm) && !bytes.Equal(cert.RawIssuer, cert.RawSubject) {
		return true
	}
	switch key := cert.PublicKey.(type) {
	case *rsa.PublicKey:
		return key.N.BitLen() < 2048
	case *ecdsa.PublicKey:
		return key.Params().BitSize < 256
	}
	return true
}

func hasSubdomain(names []string, domain string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, "."+domain) })
}
