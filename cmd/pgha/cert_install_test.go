package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/internal/model/pki"
	"pgha/tests/kit/externalca"
)

func TestReadPEMFiles(t *testing.T) {
	ca := externalca.Cert{}.CA(t, "root")
	leaf, path := ca.Server(t, 0), filepath.Join(t.TempDir(), "server.pem")
	text := leaf.PEM + ca.PEM + leaf.KeyPEM
	for name, c := range map[string]struct{ file, refusal string }{
		"CRLF":      {"\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), ""},
		"UTF-16":    {"\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00", ""},
		"indented":  {"Bag Attributes\n" + strings.ReplaceAll(text, "\n", " \n  "), ""},
		"joined":    {strings.ReplaceAll(text, "-\n-", "--"), ""},
		"binary":    {"\x30\x82\x0a\x00\x02\x01\x03", "openssl pkcs12"},
		"empty":     {"", "not a PEM file"},
		"too large": {strings.Repeat(text, 100), "32 KB"},
	} {
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readPEMFiles([]string{path})
		if err == nil {
			_, _, err = pki.ParseServerCert([]byte(got), time.Now())
		}
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: got %v, want %q", name, err, c.refusal)
		}
	}
}
