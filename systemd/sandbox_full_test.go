//go:build full

package systemd

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
)

// maxExposures are the highest allowed systemd-analyze scores (0 to 10), as shown in docs/reference/sandbox.md. Justify any loosening of
// the unit there.
var maxExposures = map[string]struct {
	unit Unit
	max  float64
}{
	"data": {Unit{Binary: "/usr/local/bin/pgha", Writable: []string{"/etc/pgha", "/var/lib/pgha", "/run/pgha", "/var/log/pgha"}}, 3.2},
	"witness": {Unit{Binary: "/usr/local/bin/pgha", Witness: true,
		Writable: []string{"/etc/pgha", "/var/lib/pgha", "/run/pgha", "/var/log/pgha"}}, 1.9},
}

var exposureRE = regexp.MustCompile(`Overall exposure level for pgha.service: ([0-9.]+)`)

func TestExposure(t *testing.T) {
	for name, e := range maxExposures {
		text, err := UnitText(e.unit)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), UnitName)
		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("systemd-analyze", "security", "--offline=yes", "--no-pager", path).CombinedOutput()
		if err != nil {
			t.Fatalf("systemd-analyze security: %v: %s", err, out)
		}
		m := exposureRE.FindSubmatch(out)
		if m == nil {
			t.Fatalf("no figure:\n%s", out)
		}
		got, err := strconv.ParseFloat(string(m[1]), 64)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: %.1f", name, got)
		if got > e.max {
			t.Errorf("%s: the exposure is %.1f, above %.1f:\n%s", name, got, e.max, out)
		}
	}
}
