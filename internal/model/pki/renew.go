package pki

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// NeedsRenewal reports whether a certificate must be replaced, and why. That is the case if it is missing, not signed by the
// first CA in trustPEM, different from spec, not yet valid, or past two thirds of its lifetime. Jitter derived from the serial
// number advances renewal by up to 2% of the lifetime, so that certificates issued together are not renewed together.
func NeedsRenewal(b Bundle, spec LeafSpec, trustPEM []byte, now time.Time) (bool, string) {
	if reason := Mismatch(b, spec, trustPEM); reason != "" {
		return true, reason
	}
	if !now.Before(b.Leaf.NotAfter) {
		return true, "the certificate expired at " + formatTime(b.Leaf.NotAfter)
	}
	if now.Before(b.Leaf.NotBefore) { // peers reject it
		return true, "the certificate is not valid until " + formatTime(b.Leaf.NotBefore) + ": the clock was ahead when it was issued"
	}
	if due := RenewAt(b.Leaf); !now.Before(due) {
		return true, fmt.Sprintf("two thirds of the certificate's lifetime have passed: renewal due %s, expires %s",
			formatTime(due), formatTime(b.Leaf.NotAfter))
	}
	return false, ""
}

// Mismatch returns why a certificate must be replaced whatever the time is, or "".
func Mismatch(b Bundle, spec LeafSpec, trustPEM []byte) string {
	if b.Leaf == nil {
		return "there is no certificate"
	}
	return cmp.Or(chainMismatch(b, trustPEM), specMismatch(b.Leaf, spec))
}

// UsualLifetime returns the lifetime of a node's certificate that [LeafSpec.Include] has not extended.
func UsualLifetime(leaf *x509.Certificate) time.Duration {
	if id, err := IdentityOf(leaf); err == nil && id.Role == RoleWitness {
		return WitnessLifetime
	}
	return LeafLifetime
}

// RenewAt returns the time at which a certificate is due for automatic renewal.
func RenewAt(leaf *x509.Certificate) time.Time {
	lifetime := min(leaf.NotAfter.Sub(leaf.NotBefore), UsualLifetime(leaf)+backdate)
	sum := sha256.Sum256(leaf.SerialNumber.Bytes())
	// Divide first: lifetime times a 16-bit number would overflow.
	jitter := lifetime / 50 / (1 << 16) * time.Duration(binary.BigEndian.Uint16(sum[:]))
	return leaf.NotAfter.Add(-lifetime).Add(lifetime*2/3 - jitter)
}

func chainMismatch(b Bundle, trustPEM []byte) string {
	cas, _, err := parseTrust(trustPEM)
	if err != nil {
		return fmt.Sprintf("the CA certificate cannot be used: %v", err)
	}
	ca := cas[0]
	if err := checkIssuer(b.Leaf, ca); err != nil {
		if _, formerErr := findIssuer(b.Leaf, cas[1:]); len(cas) > 1 && formerErr == nil {
			return "the certificate was signed by a CA that is being retired"
		}
		return fmt.Sprintf("the certificate does not chain to the cluster's CA: %v", err)
	}
	// A CA renewed with its old key: the leaf verifies, yet the chain that is
	// served still ends in the old certificate.
	if bundledCA, err := parseCert(b.CAPEM); err != nil || !bytes.Equal(bundledCA.Raw, ca.Raw) {
		return "the CA certificate in the bundle is not the cluster's"
	}
	return ""
}

func specMismatch(leaf *x509.Certificate, spec LeafSpec) string {
	id, err := IdentityOf(leaf)
	if err != nil {
		return err.Error()
	}
	if id != spec.Identity {
		return fmt.Sprintf("the certificate is for %s, want %s", id, spec.Identity)
	}
	if leaf.Subject.CommonName != spec.CommonName {
		return fmt.Sprintf("the certificate's common name is %q, want %q", leaf.Subject.CommonName, spec.CommonName)
	}
	have := LeafSpec{DNSNames: leaf.DNSNames}
	for _, ip := range leaf.IPAddresses {
		addr, _ := netip.AddrFromSlice(ip)
		have.IPs = append(have.IPs, addr)
	}
	if h, w := have.dnsNames(), spec.signedNames(); !slices.Equal(h, w) {
		return fmt.Sprintf("the certificate's names are %v, want %v", h, w)
	}
	if h, w := have.ips(), spec.ips(); !slices.Equal(h, w) {
		return fmt.Sprintf("the certificate's addresses are %v, want %v", h, w)
	}
	return ""
}

// dnsNames returns the names in the canonical form for signing and comparison: lower case, sorted and deduplicated.
func (s LeafSpec) dnsNames() []string {
	out := make([]string, 0, len(s.DNSNames))
	for _, n := range s.DNSNames {
		out = append(out, strings.ToLower(n))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// signedNames returns the DNS names to put in the certificate.
func (s LeafSpec) signedNames() []string {
	names := s.dnsNames()
	if s.IPsAsDNSNames {
		for _, a := range s.ips() {
			names = append(names, a.String())
		}
		slices.Sort(names)
	}
	return names
}

// ips returns the addresses in canonical form: unmapped, sorted and deduplicated.
func (s LeafSpec) ips() []netip.Addr {
	out := make([]netip.Addr, 0, len(s.IPs))
	for _, a := range s.IPs {
		out = append(out, a.Unmap())
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// IssuedAt returns the time at which a cluster CA issued c, or the predecessor whose validity c includes. NotBefore is earlier, to
// allow for clock skew.
func IssuedAt(c *x509.Certificate) time.Time { return c.NotBefore.Add(backdate) }
