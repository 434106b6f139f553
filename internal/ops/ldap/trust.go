package ldap

import (
	"bytes"
	"crypto/rsa"
	"crypto/x509"
	"debug/elf"
	"encoding/pem"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// minOpenSSLBits is the shortest RSA key that OpenSSL accepts at its default security level.
const minOpenSSLBits = 2048

// verifyServer judges the certificates that a server has sent as the libldap of the program postgres does. Go and GnuTLS trust any
// certificate of the CA file; OpenSSL is stricter. Its rules apply only where it is used, because they would lock out working logins.
func verifyServer(sent []*x509.Certificate, host string, caFile []byte, postgres string) error {
	leaf, trusted := sent[0], parseCertificates(caFile)
	if len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 {
		return fmt.Errorf("the server's certificate has no alternative names: give the server a new one with %s as a subjectAltName", host)
	}
	chains, err := leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: poolOf(trusted), Intermediates: poolOf(sent[1:])})
	if err != nil {
		return fmt.Errorf("%w: use a host name that the certificate has, and pass its root CA with --ca-file", err)
	}
	if err := checkOpenSSLRules(chains[0], sent, trusted); err != nil && !usesGnuTLS(postgres) {
		return err
	}
	return nil
}

// checkOpenSSLRules demands that chain, which Go has verified, leads on to a trusted self-signed certificate, and has no short key.
func checkOpenSSLRules(chain, sent, trusted []*x509.Certificate) error {
	roots := slices.DeleteFunc(slices.Clone(trusted), func(c *x509.Certificate) bool { return !bytes.Equal(c.RawIssuer, c.RawSubject) })
	complete, err := chain[0].Verify(x509.VerifyOptions{Roots: poolOf(roots), Intermediates: poolOf(slices.Concat(sent[1:], trusted))})
	if _, lacksRoot := errors.AsType[x509.UnknownAuthorityError](err); lacksRoot {
		last := chain[len(chain)-1]
		return fmt.Errorf("PostgreSQL needs a valid chain up to a self-signed root CA, but %q was issued by %q: "+
			"add the CAs above it to the file of --ca-file", last.Subject, last.Issuer)
	}
	if err != nil {
		return fmt.Errorf("PostgreSQL verifies the chain up to the root CA: %w: pass the current CAs with --ca-file", err)
	}
	for _, c := range complete[0] {
		if key, ok := c.PublicKey.(*rsa.PublicKey); ok && key.N.BitLen() < minOpenSSLBits {
			return fmt.Errorf("PostgreSQL refuses the key of %q, which has %d bits: replace that certificate by one with at least %d",
				c.Subject, key.N.BitLen(), minOpenSSLBits)
		}
	}
	return nil
}

// parseCertificates skips what is not a certificate.
func parseCertificates(text []byte) (certs []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			certs = append(certs, c)
		}
	}
	return certs
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}

// usesGnuTLS reports whether the libldap of a program is known to use GnuTLS, as on Debian 12. An upgraded host can have both kinds.
func usesGnuTLS(program string) bool {
	name := linkedLibrary(program, "libldap")
	if name == "" {
		return false
	}
	files, _ := filepath.Glob("/usr/lib/*-linux-gnu/" + name) // an invalid pattern finds nothing
	return slices.ContainsFunc(files, func(file string) bool { return linkedLibrary(file, "libgnutls") != "" })
}

// linkedLibrary returns the name of the library with this prefix that a file needs, or "" if it needs none or is unreadable.
func linkedLibrary(file, prefix string) string {
	f, err := elf.Open(file)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	names, _ := f.ImportedLibraries() // empty after an error
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			return name
		}
	}
	return ""
}
