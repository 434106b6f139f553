package config

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// FuzzDocument checks that every accepted settings document survives a round trip.
func FuzzDocument(f *testing.F) {
	f.Add(FormatDocument(testSettings, nil))
	for _, s := range []string{
		"", "profile: wide\n", "profile: [a]\n", "clients: 10.0.0.0/8\n",
		"clients:\n  - 10.0.0.0/8\n  - \"2001:db8::/32\"\n", "async: yes\n", "postgresql:\n  work_mem: 8MB\n  Work_Mem: 9MB\n",
		"nodes:\n  n1:\n    memory: 4GB\n    postgresql:\n      work_mem: 8MB\n", "a: &a [x]\nb: *a\n", "profile: |\n  fast\n",
		"hba:\n  - hostssl all app 10.0.0.0/8 scram-sha-256\n",
		"nodes: {n1: {memory: -1}}", "\t", "profile: fast\nprofile: wide\n", "x: 1\n", "--- a\n--- b\n", "postgresql: {ssl: off}",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, doc string) {
		s, err := ParseDocument(testSettings, doc)
		if err != nil {
			return
		}
		if s.Validate() != nil {
			return // rejected later, by validation
		}
		again, err := ParseDocument(testSettings, FormatDocument(s, nil))
		if err != nil || !sameJSON(s, again) {
			t.Errorf("settings do not survive being written: %v\n%s", err, FormatDocument(s, nil))
		}
	})
}

// FuzzConfig fuzzes the hand-edited node configuration file.
func FuzzConfig(f *testing.F) {
	c := Default()
	c.Name, c.Address = "n1", netip.MustParseAddr("10.0.0.1")
	path := filepath.Join(f.TempDir(), "pgha.yml")
	if err := c.Save(path); err != nil {
		f.Fatal(err)
	}
	good, err := os.ReadFile(path)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	for _, s := range []string{"", "x", "cluster: [", "cluster: a\ncluster: b\n", "ports: {api: 99999999999999999999}", "address: x",
		"address: ::1%lo", "--- a\n--- b", "firewall.rules: !0\n0", "a: &a [*a]\n", "role: *x"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := Parse("/etc/pgha/pgha.yml", data)
		switch {
		case err != nil && strings.Count(err.Error(), "\n") > 0:
			t.Errorf("not one line: %v", err)
		case err == nil && c.Name == "":
			t.Errorf("%q is accepted without a name", data)
		}
	})
}
