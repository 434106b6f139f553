//go:build integration || full

package apt

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/host"
)

// TestVendorRepository runs apt in a private root, with a vendor's repository listed before Debian's.
func TestVendorRepository(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{
		"apt.conf": fmt.Sprintf(`Dir %q; APT::Architecture "amd64"; APT::Sandbox::User "root";`, dir),

		"var/lib/dpkg/status": "", "var/lib/apt/lists/partial/empty": "", "var/cache/apt/archives/partial/empty": "",
	}
	const packages = "Package: postgresql\nVersion: 19+290.pgdg13+1\nArchitecture: all\n"
	for _, origin := range []string{"azure-cli", "Debian"} {
		files["etc/apt/sources.list"] += fmt.Sprintf("deb [trusted=yes] copy:%s/%s trixie main\n", dir, origin)
		files[origin+"/dists/trixie/main/binary-amd64/Packages"] = packages
		files[origin+"/dists/trixie/Release"] = fmt.Sprintf("Origin: %s\nCodename: trixie\nSHA256:\n %x %d main/binary-amd64/Packages\n",
			origin, sha256.Sum256([]byte(packages)), len(packages))
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("APT_CONFIG", filepath.Join(dir, "apt.conf"))
	if out, err := exec.CommandContext(t.Context(), "apt-get", "update").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	targets, err := indexTargets(t.Context())
	if got := renderSources(targets, host.Systems[0]); err != nil || !strings.Contains(got, "/Debian/\nSuites: bookworm\n") {
		t.Errorf("the sources lack Debian's mirror (%v):\n%s", err, got)
	}
	for limit, want := range map[int]string{0: "postgresql", 18: "postgresql-18", 19: "postgresql", 20: "postgresql"} {
		if got := joinNames(limitPostgres(t.Context(), []Package{{Name: "postgresql", MaxMajor: limit}})); got != want {
			t.Errorf("limit %d: got %s, want %s", limit, got, want)
		}
	}
}
