package apt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/host"
)

func TestOlderReleaseFor(t *testing.T) {
	for _, c := range []struct {
		major       int
		id, version string
		want        string
	}{
		{15, "debian", "13", "bookworm"}, {15, "debian", "12", ""}, {17, "debian", "13", ""},
		{17, "debian", "12", ""}, {16, "debian", "13", ""},
		{15, "ubuntu", "24", ""}, {15, "debian", "", ""}, {0, "debian", "13", ""},
	} {
		d, older := OlderReleaseFor(c.major, host.System{ID: c.id, Version: c.version})
		if d.Codename != c.want || older != (c.want != "") {
			t.Errorf("PostgreSQL %d on %s %s is of %q, want %q", c.major, c.id, c.version, d.Codename, c.want)
		}
	}
}

// The older release uses the host's own mirrors and keys.
func TestRenderSources(t *testing.T) {
	got := renderSources(`http://mirror.example/debian/ trixie main /usr/share/keyrings/debian-archive-keyring.gpg
http://mirror.example/debian/ trixie-updates main $(SIGNED_BY)
http://mirror.example/debian/ trixie contrib
http://security.example/ trixie-security main
http://other.example/ trixie-pgdg main
`, host.Systems[0])
	const want = `
Types: deb
URIs: http://mirror.example/debian/
Suites: bookworm
Components: main
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg

Types: deb
URIs: http://mirror.example/debian/
Suites: bookworm-updates
Components: main

Types: deb
URIs: http://security.example/
Suites: bookworm-security
Components: main
`
	if !strings.HasSuffix(got, want) || strings.Count(got, "Types:") != 3 {
		t.Errorf("the sources are:\n%s", got)
	}
	if got := renderSources("http://mirror.example/debian/ stable main\n", host.Systems[0]); !strings.Contains(got,
		"deb.debian.org/debian-security\nSuites: bookworm-security\n") {
		t.Errorf("on a host that calls its release stable:\n%s", got)
	}
}

// Leftover sources would make apt keep querying a release that is eventually archived.
func TestRemoveSources(t *testing.T) {
	apt := t.TempDir()
	for _, major := range []int{15, 17} {
		sources, pins := sourceFiles(apt, major)
		for _, path := range []string{sources, pins} {
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, nil, 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, c := range []struct {
		keep []host.PG
		want int
	}{{[]host.PG{{Major: 17}, {Major: 15}}, 4}, {[]host.PG{{Major: 17}}, 2}, {nil, 0}, {nil, 0}} {
		if err := removeSources(apt, c.keep); err != nil {
			t.Fatal(err)
		}
		if left, err := filepath.Glob(filepath.Join(apt, "*", "*")); err != nil || len(left) != c.want {
			t.Errorf("with %v apt has %v, %v", c.keep, left, err)
		}
	}
}
