package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"testing"
	"time"
)

// These decoders read input from other hosts. Bad input must only cause an error.

func FuzzParseIdentity(f *testing.F) {
	for _, s := range []string{
		"", "urn:pgha:", urnPrefix + clusterA + ":n1:node", urnPrefix + clusterA + ":n1:boss", urnPrefix + clusterA + ":n1:node:x",
		"urn:pgha:" + clusterA + "::node", urnPrefix + clusterA + ":n1\n:node", urnPrefix + clusterA + ":N1:node", "urn:pgha:x:n1:witness",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		id, err := ParseIdentity(s)
		if err != nil {
			return
		}
		if id.String() != s || id.Validate() != nil {
			t.Errorf("%q was read as %q", s, id)
		}
	})
}

// FuzzSign checks that the certificate matches the spec for any CSR.
func FuzzSign(f *testing.F) {
	now := time.Now()
	ca, err := NewCA(clusterA, "main", now)
	if err != nil {
		f.Fatal(err)
	}
	_, csr, err := NewKeyAndCSR("n1")
	if err != nil {
		f.Fatal(err)
	}
	block, _ := pem.Decode(csr)
	f.Add(csr)
	f.Add(block.Bytes)
	f.Add([]byte{})
	f.Add(csr[:len(csr)/2])
	f.Add(append(slices.Clone(csr), csr...))
	f.Add(bytes.Replace(csr, []byte("CERTIFICATE REQUEST"), []byte("CERTIFICATE"), 2))
	spec := specFor(clusterA, "n1", RolePatroni)
	f.Fuzz(func(t *testing.T, data []byte) {
		// Try the input both raw and as the content of a PEM CSR.
		for _, in := range [][]byte{data, pem.EncodeToMemory(&pem.Block{Type: pemRequest, Bytes: data})} {
			out, err := ca.Sign(in, spec, now)
			if err != nil {
				continue
			}
			der, err := decodeSingleBlock(out, pemCertificate)
			if err != nil {
				t.Fatal(err)
			}
			leaf, err := x509.ParseCertificate(der)
			if err != nil {
				t.Fatal(err)
			}
			if reason := specMismatch(leaf, spec); reason != "" || leaf.IsCA || len(leaf.EmailAddresses) > 0 ||
				len(leaf.URIs) != 1 || len(leaf.ExtKeyUsage) != 2 || len(leaf.UnknownExtKeyUsage) > 0 {
				t.Errorf("signed something else than was asked for: %s", reason)
			}
			if err := checkIssuer(leaf, ca.cert); err != nil {
				t.Error(err)
			}
		}
	})
}

func FuzzParseBundle(f *testing.F) {
	now := time.Now()
	ca, err := NewCA(clusterA, "main", now)
	if err != nil {
		f.Fatal(err)
	}
	key, csr, err := NewKeyAndCSR("n1")
	if err != nil {
		f.Fatal(err)
	}
	leaf, err := ca.Sign(csr, specFor(clusterA, "n1", RoleNode), now)
	if err != nil {
		f.Fatal(err)
	}
	good := Bundle{KeyPEM: key, CertPEM: leaf, CAPEM: ca.CertPEM()}.Encode()
	f.Add(good)
	f.Add(good[:len(good)-40])
	f.Add(append(slices.Clone(good), good...))
	f.Add(ca.CertPEM())
	f.Add(append(ca.CertPEM(), ca.CertPEM()...))
	f.Add([]byte("-----BEGIN PRIVATE KEY-----\n-----END PRIVATE KEY-----\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if b, err := ParseBundle(data); err == nil {
			if again, err := ParseBundle(b.Encode()); err != nil || !bytes.Equal(again.Encode(), b.Encode()) {
				t.Errorf("a bundle does not survive being written: %v", err)
			}
		}
		// The same bytes as a file of CA certificates, which peers send as well.
		if cas, err := SplitTrustFile(data); err == nil {
			if again, err := SplitTrustFile(TrustFile(cas...)); err != nil || len(again) != len(cas) {
				t.Errorf("a trust file does not survive being written: %v", err)
			}
		}
	})
}
