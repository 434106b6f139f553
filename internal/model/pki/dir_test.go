package pki

import (
	"bytes"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestParseBundle(t *testing.T) {
	now := time.Now()
	ca := newCA(t, clusterA, now)
	b := issue(t, ca, specFor(clusterA, "n1", RoleNode), now)
	other := issue(t, newCA(t, clusterA, now), specFor(clusterA, "n1", RoleNode), now)
	cat := func(parts ...[]byte) []byte { return bytes.Join(parts, nil) }
	for _, tc := range []struct {
		name string
		data []byte
		want string
	}{
		{"whole", b.Encode(), ""},
		{"text before the blocks", cat([]byte("a note\n"), b.Encode()), ""},
		{"leaf before key", cat(b.CertPEM, b.KeyPEM, b.CAPEM), ""},
		{"empty", nil, "incomplete"},
		{"no key", cat(b.CertPEM, b.CAPEM), "incomplete"},
		{"no CA", cat(b.KeyPEM, b.CertPEM), "incomplete"},
		{"cut off", b.Encode()[:len(b.Encode())-40], "truncated"},
		{"two keys", cat(b.KeyPEM, b.Encode()), "unexpected"},
		{"three certificates", cat(b.Encode(), b.CAPEM), "unexpected"},
		{"strange block", cat(pem.EncodeToMemory(&pem.Block{Type: "EC PARAMETERS"}), b.Encode()), "EC PARAMETERS"},
		{"key of another", cat(other.KeyPEM, b.CertPEM, b.CAPEM), "does not belong"},
		{"CA of another", cat(b.KeyPEM, b.CertPEM, other.CAPEM), "issued by"},
		{"CA before leaf", cat(b.KeyPEM, b.CAPEM, b.CertPEM), "does not belong"},
		{"leaf in the place of the CA", cat(b.KeyPEM, b.CertPEM, b.CertPEM), "is not a CA"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := ParseBundle(tc.data)
			if tc.want != "" {
				if err == nil || !strings.Contains(err.Error(), tc.want) {
					t.Fatalf("got %v, want an error with %q", err, tc.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(string(b.Encode()), string(got.Encode())); diff != "" {
				t.Fatalf("bundle differs (-want +got):\n%s", diff)
			}
		})
	}
}

func TestDirRefusesToWrite(t *testing.T) {
	now := time.Now()
	ca := newCA(t, clusterA, now)
	d := newDir(t, ca, nil, RoleNode)
	before, err := os.ReadFile(d.BundlePath(RoleNode))
	if err != nil {
		t.Fatal(err)
	}
	b := issue(t, ca, specFor(clusterA, "n1", RoleNode), now)
	mixed := b
	mixed.KeyPEM = issue(t, ca, specFor(clusterA, "n1", RoleNode), now).KeyPEM
	if err := d.WriteBundle(RoleNode, mixed); err == nil {
		t.Error("wrote a key that does not fit")
	}
	if err := d.WriteBundle(RoleNode, Bundle{}); err == nil {
		t.Error("wrote an empty bundle")
	}
	if err := d.WriteBundle(RoleNode, issue(t, ca, specFor(clusterA, "n1", RoleAdmin), now)); err == nil {
		t.Error("wrote an admin's certificate as the node's")
	}
	if err := d.WriteCA(b.CertPEM); err == nil {
		t.Error("wrote a leaf as CA")
	}
	if after, err := os.ReadFile(d.BundlePath(RoleNode)); err != nil || !bytes.Equal(before, after) {
		t.Errorf("a refused write changed the file: %v", err)
	}
}

func TestDirMissing(t *testing.T) {
	d := Dir{Path: t.TempDir()}
	if _, err := d.Bundle(RoleNode); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Bundle: %v", err)
	}
	if _, err := d.CACert(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("CACert: %v", err)
	}
	if err := d.Verify(clusterA, "n1", RoleNode); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Verify: %v", err)
	}
}
