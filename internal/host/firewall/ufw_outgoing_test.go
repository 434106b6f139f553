package firewall

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDescribeUFWOutgoingPolicy(t *testing.T) {
	d := detector{root: t.TempDir()}
	dir := filepath.Join(d.root, "etc/default")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for policy, want := range map[string]bool{"ACCEPT": false, "DROP": true, "REJECT": true} {
		text := "DEFAULT_INPUT_POLICY=\"DROP\"\nDEFAULT_OUTPUT_POLICY=\"" + policy + "\"\n"
		if err := os.WriteFile(filepath.Join(dir, "ufw"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := d.describe(nameUFW, foreignChain{}); strings.Contains(got, "ufw allow out") != want {
			t.Errorf("%s: %s", policy, got)
		}
	}
}
