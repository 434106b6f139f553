package pki

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A trust file (ca.crt) is the concatenation of the CA certificates that a cluster's members trust. The first CA signs; a second
// is present during CA rotation.

// maxTrustedCAs allows for the old and the new CA of a rotation.
const maxTrustedCAs = 2

// SplitTrustFile returns the PEM certificates in a trust file, signing CA first. It rejects content other than cluster CAs, CAs
// of different clusters, duplicates, and more than two CAs.
func SplitTrustFile(trustPEM []byte) ([][]byte, error) {
	cas, _, err := parseTrust(trustPEM)
	if err != nil {
		return nil, fmt.Errorf("read CA certificates: %w", err)
	}
	var out [][]byte
	for _, ca := range cas {
		out = append(out, certPEM(ca))
	}
	return out, nil
}

// TrustedCA describes a CA of a trust file.
type TrustedCA struct {
	Fingerprint string // see [Fingerprint]
	NotAfter    time.Time
}

// TrustedCAs describes the CAs in a trust file, signing CA first.
func TrustedCAs(trustPEM []byte) ([]TrustedCA, error) {
	cas, _, err := parseTrust(trustPEM)
	if err != nil {
		return nil, fmt.Errorf("read CA certificates: %w", err)
	}
	var out []TrustedCA
	for _, ca := range cas {
		out = append(out, TrustedCA{Fingerprint: fingerprint(ca.Raw), NotAfter: ca.NotAfter})
	}
	return out, nil
}

// SigningCert returns the PEM certificate of the signing CA, the first in a trust file.
func SigningCert(trustPEM []byte) ([]byte, error) {
	all, err := SplitTrustFile(trustPEM)
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// ClusterIDOf returns the UUID of the cluster that a trust file belongs to.
func ClusterIDOf(trustPEM []byte) (string, error) {
	_, id, err := parseTrust(trustPEM)
	return id, err
}

// TrustFile joins PEM CA certificates into a trust file. The signing CA must come first.
func TrustFile(certs ...[]byte) []byte {
	var out []byte
	for _, c := range certs {
		out = append(append(out, bytes.TrimSpace(c)...), '\n')
	}
	return out
}

// SameTrust reports whether two trust files hold the same CAs, in any order.
func SameTrust(a, b []byte) bool {
	as, _, aErr := parseTrust(a)
	bs, _, bErr := parseTrust(b)
	if aErr != nil || bErr != nil || len(as) != len(bs) {
		return false
	}
	for _, ca := range as {
		if !slices.ContainsFunc(bs, ca.Equal) {
			return false
		}
	}
	return true
}

// Fingerprint returns the first 16 hex digits of a certificate's SHA-256, matching openssl x509 -fingerprint -sha256. For a trust
// file, it uses the signing CA.
func Fingerprint(certPEM []byte) (string, error) {
	block, _ := pem.Decode(certPEM)
	if block == nil || block.Type != pemCertificate {
		return "", errors.New("compute fingerprint: no certificate")
	}
	return fingerprint(block.Bytes), nil
}

func fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:8])
}

// parseTrust returns the CAs in a trust file and their cluster ID.
func parseTrust(data []byte) ([]*x509.Certificate, string, error) {
	var cas []*x509.Certificate
	cluster, rest := "", data
	for len(bytes.TrimSpace(rest)) > 0 {
		block, next := pem.Decode(rest)
		if block == nil {
			if cas == nil {
				break // not PEM; reported below
			}
			return nil, "", errors.New("data after the last PEM block: file is truncated or damaged")
		}
		ca, id, err := parseCA(pem.EncodeToMemory(block))
		switch {
		case err != nil:
			return nil, "", err
		case cluster != "" && id != cluster:
			return nil, "", fmt.Errorf("%w: CAs of %s and of %s in one file", ErrOtherCluster, cluster, id)
		case slices.ContainsFunc(cas, ca.Equal):
			return nil, "", fmt.Errorf("the CA certificate %s appears twice", fingerprint(ca.Raw))
		case len(cas) == maxTrustedCAs:
			return nil, "", fmt.Errorf("there are more than %d CA certificates", maxTrustedCAs)
		}
		cas, cluster, rest = append(cas, ca), id, next
	}
	if cas == nil {
		_, _, err := parseCA(data)
		return nil, "", err
	}
	return cas, cluster, nil
}

// findIssuer returns the CA that signed leaf. If none did, it returns the error for the first CA.
func findIssuer(leaf *x509.Certificate, cas []*x509.Certificate) (*x509.Certificate, error) {
	var firstErr error
	for _, ca := range cas {
		err := checkIssuer(leaf, ca)
		if err == nil {
			return ca, nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, firstErr
}

func newCertPool(cas []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range cas {
		pool.AddCert(ca)
	}
	return pool
}
