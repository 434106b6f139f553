package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	"pgha/internal/base/memo"
)

// decodeSingleBlock returns the content of the only PEM block in data.
func decodeSingleBlock(data []byte, typ string) ([]byte, error) {
	block, rest := pem.Decode(data)
	switch {
	case block == nil:
		return nil, fmt.Errorf("no PEM block, want one %s", typ)
	case block.Type != typ:
		return nil, fmt.Errorf("PEM block %q, want %s", block.Type, typ)
	case len(bytes.TrimSpace(rest)) > 0:
		return nil, fmt.Errorf("data after the PEM block, want one %s", typ)
	}
	return block.Bytes, nil
}

// certCache holds parsed certificates, which callers must not modify.
var certCache memo.Cache[[sha256.Size]byte, *x509.Certificate]

func parseCert(data []byte) (*x509.Certificate, error) {
	der, err := decodeSingleBlock(data, pemCertificate)
	if err != nil {
		return nil, err
	}
	cert, err := certCache.Get(sha256.Sum256(der), func() (*x509.Certificate, error) { return x509.ParseCertificate(der) })
	if err != nil {
		return nil, fmt.Errorf("parse certificate: %w", err)
	}
	return cert, nil
}

func certPEM(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: pemCertificate, Bytes: cert.Raw})
}

func parseKey(data []byte) (*ecdsa.PrivateKey, error) {
	der, err := decodeSingleBlock(data, pemKey)
	if err != nil {
		return nil, err
	}
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, fmt.Errorf("parse private key: %w", err)
	}
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok {
		return nil, errors.New("private key is not ECDSA")
	}
	return key, nil
}

func encodeKey(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode private key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: der}), nil
}

// checkKeyMatch returns an error with both key identifiers if key does not match cert.
func checkKeyMatch(key *ecdsa.PrivateKey, cert *x509.Certificate) error {
	if key.PublicKey.Equal(cert.PublicKey) {
		return nil
	}
	have, err := keyID(&key.PublicKey)
	if err != nil {
		return err
	}
	return fmt.Errorf("private key %x does not belong to certificate %q with key %x", have, cert.Subject, cert.SubjectKeyId)
}
