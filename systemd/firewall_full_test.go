//go:build full

package systemd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestFirewallUnitText(t *testing.T) {
	const policy = "/var/lib/pgha/firewall.json"
	bin := "/bin/true"
	unit, dropIn, err := FirewallUnitText(bin, policy)
	if err != nil {
		t.Fatal(err)
	}
	if load := bin + " firewall boot\n"; !strings.Contains(string(unit), load) || strings.Count(string(dropIn), load) != 3 {
		t.Errorf("not both shut the node:\n%s\n%s", unit, dropIn)
	}
	dir := t.TempDir()
	for name, text := range map[string][]byte{FirewallUnitName: unit, "nftables.service.d/pgha.conf": dropIn} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{FirewallUnitName, "nftables.service"} {
		cmd := exec.Command("systemd-analyze", "verify", "--man=no", name)
		cmd.Env = append(os.Environ(), "SYSTEMD_UNIT_PATH="+dir+":")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("systemd-analyze verify %s: %v\n%s", name, err, out)
		}
		// systemd-analyze only warns about unknown keys and exits 0.
		if strings.Contains(string(out), dir) {
			t.Errorf("systemd-analyze verify complains:\n%s", out)
		}
	}
}
