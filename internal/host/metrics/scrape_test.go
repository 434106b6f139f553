package metrics

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// exportScrapeFiles writes and checks the files of a sample cluster. It returns their directory and the scrape configuration.
func exportScrapeFiles(t *testing.T) (dir string, scrape []byte) {
	t.Helper()
	dir = t.TempDir()
	s := ScrapeConfig{Cluster: "main", Token: "secret", CA: []byte(testCA), Targets: []Target{
		{"n1", "10.0.0.11:8432"}, {"witness", "[fd00::13]:8432"},
	}}
	files, err := s.Files(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if f.Description == "" || len(f.Data) == 0 {
			t.Errorf("%s is empty", f.Name)
		}
		if f.Secret != strings.Contains(string(f.Data), "secret\n") {
			t.Errorf("%s is taken for secret: %t", f.Name, f.Secret)
		}
		if err := os.WriteFile(filepath.Join(dir, f.Name), f.Data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	scrape, err = os.ReadFile(filepath.Join(dir, "scrape-main.yml"))
	if err != nil {
		t.Fatal(err)
	}
	return dir, scrape
}

func TestScrapeFiles(t *testing.T) {
	_, scrape := exportScrapeFiles(t)
	for _, want := range []string{
		`targets: ["10.0.0.11:8432"]`, `targets: ["[fd00::13]:8432"]`, `{job: pgha, cluster: "main", node: "witness"}`,
	} {
		if !strings.Contains(string(scrape), want) {
			t.Errorf("no %s in\n%s", want, scrape)
		}
	}
}

func TestScrapeFilesRejectInvalidInput(t *testing.T) {
	s := ScrapeConfig{Cluster: "main", Targets: []Target{{"n1", "10.0.0.11:8432"}}}
	if _, err := s.Files("pgha"); err == nil || !strings.Contains(err.Error(), "not an absolute path") {
		t.Errorf("a relative path: %v", err)
	}
	s.Targets = nil
	if _, err := s.Files("/etc"); err == nil {
		t.Error("a cluster without nodes was taken")
	}
}

// testCA is an empty placeholder certificate.
const testCA = "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n"
