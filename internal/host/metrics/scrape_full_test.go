//go:build full

package metrics

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestScrapeFilesPassPromtool(t *testing.T) {
	dir, scrape := exportScrapeFiles(t)
	config := filepath.Join(dir, "prometheus.yml")
	if err := os.WriteFile(config, append([]byte("rule_files: [rules.yml]\n"), scrape...), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "check", "config", config).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v: %s", err, out)
	}
}
