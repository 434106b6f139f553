package pki

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"pgha/internal/base/memo"
)

// Bundle holds a role's private key, leaf certificate and issuing CA certificate. They are stored in this order in one file,
// which can be replaced atomically. etcd, PostgreSQL, libpq, Python and HAProxy accept it as both certificate and key file.
type Bundle struct {
	KeyPEM, CertPEM, CAPEM []byte
	// Leaf is the parsed CertPEM. ParseBundle sets it; Encode does not read it.
	Leaf *x509.Certificate
}

// bundleCache holds the leaves, but not the keys, of verified bundles. A node reads its bundles many times a minute.
var bundleCache memo.Cache[[sha256.Size]byte, *x509.Certificate]

// ParseBundle reads a file of one PKCS8 key, the leaf and its CA. It refuses
// anything else, a key that does not belong to the leaf, and a leaf that this
// CA did not sign. Validity times are left to NeedsRenewal.
func ParseBundle(data []byte) (Bundle, error) {
	b, err := splitBundle(data)
	if err == nil {
		b.Leaf, err = bundleCache.Get(sha256.Sum256(data), b.verify)
	}
	if err != nil {
		return Bundle{}, fmt.Errorf("parse bundle: %w", err)
	}
	return b, nil
}

// verify checks that the key, leaf and CA match, and returns the leaf.
func (b Bundle) verify() (*x509.Certificate, error) {
	leaf, err := parseCert(b.CertPEM)
	if err != nil {
		return nil, err
	}
	key, err := parseKey(b.KeyPEM)
	if err != nil {
		return nil, err
	}
	if err := checkKeyMatch(key, leaf); err != nil {
		return nil, err
	}
	ca, _, err := parseCA(b.CAPEM)
	if err != nil {
		return nil, fmt.Errorf("CA: %w", err)
	}
	if err := checkIssuer(leaf, ca); err != nil {
		return nil, fmt.Errorf("leaf: %w", err)
	}
	return leaf, nil
}

// splitBundle sorts the PEM blocks of a bundle into its three parts.
func splitBundle(data []byte) (Bundle, error) {
	var b Bundle
	rest := data
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		part := pem.EncodeToMemory(block)
		switch {
		case block.Type == pemKey && b.KeyPEM == nil:
			b.KeyPEM = part
		case block.Type == pemCertificate && b.CertPEM == nil:
			b.CertPEM = part
		case block.Type == pemCertificate && b.CAPEM == nil:
			b.CAPEM = part
		default:
			return Bundle{}, fmt.Errorf("unexpected PEM block %q, want one key, the leaf and its CA", block.Type)
		}
	}
	if len(bytes.TrimSpace(rest)) > 0 {
		return Bundle{}, errors.New("data after the last PEM block: file is truncated or damaged")
	}
	if b.KeyPEM == nil || b.CertPEM == nil || b.CAPEM == nil {
		return Bundle{}, errors.New("incomplete: want one key, the leaf and its CA")
	}
	return b, nil
}

// Encode returns the bundle in its on-disk format.
func (b Bundle) Encode() []byte {
	var out []byte
	for _, part := range [][]byte{b.KeyPEM, b.CertPEM, b.CAPEM} {
		out = append(out, bytes.TrimSpace(part)...)
		out = append(out, '\n')
	}
	return slices.Clip(out)
}
