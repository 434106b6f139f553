package api

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

// CertReport describes a certificate of a node.
type CertReport struct {
	Role     pki.Role  `json:"role"`
	NotAfter time.Time `json:"not_after"`
	RenewAt  time.Time `json:"renew_at"` // time of automatic renewal
	Serial   string    `json:"serial"`
	Issuer   string    `json:"issuer"` // fingerprint of the CA
	Names    []string  `json:"names,omitempty"`
	// NotBefore is zero for the server certificate, and in the reports of version 0.4.0.
	NotBefore time.Time `json:"not_before,omitzero"`
	// Hosts are the names for connection strings. Only the server certificate has them; its Issuer is a name and its RenewAt is zero.
	Hosts []string `json:"hosts,omitempty"`
}

// CAReport describes a CA certificate.
type CAReport struct {
	Fingerprint string    `json:"fingerprint"` // prefix of its SHA-256
	NotAfter    time.Time `json:"not_after"`
}

// NewCertReport describes the certificate of a role.
func NewCertReport(role pki.Role, b pki.Bundle) CertReport {
	c := CertReport{Role: role, NotAfter: b.Leaf.NotAfter, RenewAt: pki.RenewAt(b.Leaf), Serial: b.Leaf.SerialNumber.Text(16)}
	c.NotBefore = b.Leaf.NotBefore
	for _, name := range b.Leaf.DNSNames {
		if _, err := netip.ParseAddr(name); err != nil { // IP addresses are added below
			c.Names = append(c.Names, name)
		}
	}
	c.Issuer, _ = pki.Fingerprint(b.CAPEM) // cannot fail: the bundle was parsed
	for _, ip := range b.Leaf.IPAddresses {
		c.Names = append(c.Names, ip.String())
	}
	return c
}

// CertsReport lists a node's certificates.
type CertsReport struct {
	Node      string       `json:"node"`
	Reachable bool         `json:"reachable"`
	Trusted   []CAReport   `json:"trusted_cas,omitempty"` // signing CA first
	Certs     []CertReport `json:"certificates,omitempty"`
}

// Certificates returns the certificates of all reachable members.
func (l *Local) Certificates(ctx context.Context) ([]CertsReport, error) {
	return fetch[[]CertsReport](ctx, l, http.MethodGet, "/v1/certificates", nil)
}

// AllCACerts returns the PEM certificates of the CAs that this host trusts and, during a CA rotation, a note for the operator.
func AllCACerts(p config.Paths) (pem []byte, note string, err error) {
	trust, err := pki.Dir{Path: p.PKI()}.TrustPEM()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, "", fmt.Errorf("%w: is this host a node?", err)
	}
	if err != nil {
		return nil, "", err
	}
	cas, err := pki.TrustedCAs(trust)
	if err != nil {
		return nil, "", err
	}
	if len(cas) > 1 {
		note = fmt.Sprintf("The CA is being replaced: this file contains the signing CA %s, and %s. "+
			"Give the entire file to every client.",
			cas[0].Fingerprint, cas[1].Fingerprint)
	}
	return trust, note, nil
}

// CertificatesOf reads a node's certificates and trusted CAs from disk. Any unreadable certificate is an error, because the node
// needs them all.
func CertificatesOf(p config.Paths, role cluster.NodeRole) (certs []CertReport, trusted []CAReport, err error) {
	dir := pki.Dir{Path: p.PKI()}
	for _, r := range role.Roles() {
		b, err := dir.Bundle(r)
		if err != nil {
			return nil, nil, err
		}
		certs = append(certs, NewCertReport(r, b))
	}
	trust, err := dir.TrustPEM()
	if err != nil {
		return nil, nil, err
	}
	cas, err := pki.TrustedCAs(trust)
	for _, ca := range cas {
		trusted = append(trusted, CAReport{Fingerprint: ca.Fingerprint, NotAfter: ca.NotAfter})
	}
	return certs, trusted, err
}

// ClientCertRequest asks for the certificate of a database user. The private key stays with the caller.
type ClientCertRequest struct {
	User      string `json:"user"`
	Days      int    `json:"days"`
	PublicKey []byte `json:"public_key,omitempty"` // RSA, PKCS #1 DER; a dry run needs none
}

// ClientCert is the certificate of a database user.
type ClientCert struct {
	Certificate string    `json:"certificate"` // PEM
	NotAfter    time.Time `json:"not_after"`
}

// ServerCertRequest installs, renews or removes the certificate of an external CA that the data nodes present to clients.
type ServerCertRequest struct {
	PEM    string   `json:"pem,omitempty"`   // the private key, the certificate and its chain
	Hosts  []string `json:"hosts,omitempty"` // for connection strings; default: the previous hosts, or the certificate's names
	Remove bool     `json:"remove,omitempty"`
}

func serverCertExpiry(left time.Duration) (message, remedy string) {
	message = "the server certificate for clients expires in " + Age(left)
	if left <= 0 {
		message = fmt.Sprintf("the server certificate for clients expired %s ago, and clients get pgha's certificate instead", Age(-left))
	}
	return message, "renew the certificate at its CA, then run pgha cert install FILE..."
}
