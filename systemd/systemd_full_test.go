//go:build full

package systemd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnitText(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	// systemd-analyze needs an existing binary at a path without special characters.
	bin := filepath.Join(t.TempDir(), "pgha")
	if err := os.Symlink(self, bin); err != nil {
		t.Fatal(err)
	}
	text, err := UnitText(Unit{Binary: bin})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), "ExecStart="+bin+" run\n") {
		t.Errorf("the unit does not start %s:\n%s", bin, text)
	}
	path := filepath.Join(t.TempDir(), UnitName)
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("systemd-analyze", "verify", "--man=no", path).CombinedOutput()
	if err != nil {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
	// systemd-analyze only warns about unknown keys and exits 0.
	if strings.Contains(string(out), UnitName) {
		t.Errorf("systemd-analyze verify complains:\n%s", out)
	}
}
