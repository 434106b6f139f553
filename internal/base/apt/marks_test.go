package apt

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestFilterHeld(t *testing.T) {
	got := filterHeld([]string{
		"postgresql-15", "postgresql-client-15", "postgresql-17", "postgresql-client-17",
		"postgresql-common", "postgresql", "libpq5", "libpq-dev", "python3-etcd",
		"postgresql-15-postgis-3", "postgresql-17-postgis-3", "postgresql-plpython3-17", "postgresql-plpython3-15",
		"timescaledb-2-postgresql-16", "pgbackrest", "bash", "haproxy", "patroni", "pgha",
	}, 15)
	want := []string{"haproxy", "libpq5", "patroni", "pgbackrest", "postgresql", "postgresql-15", "postgresql-15-postgis-3",
		"postgresql-client-15", "postgresql-common", "postgresql-plpython3-15", "python3-etcd"}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("packages (-want +got):\n%s", d)
	}
}

// apt autoremove would delete these packages after a Debian upgrade.
func TestAutoInstalled(t *testing.T) {
	var states strings.Builder
	for _, name := range []string{"libllvm14", "postgresql-15", "postgresql-client-15", "postgresql-17",
		"python3-etcd", "postgresql-15-postgis-3", "timescaledb-2-postgresql-15"} {
		states.WriteString("Package: " + name + "\nArchitecture: amd64\nAuto-Installed: 1\n\n")
	}
	states.WriteString("Package: haproxy\nArchitecture: amd64\nAuto-Installed: 0\n\n")
	got, err := parseAutoInstalled(strings.NewReader(states.String()), 15)
	want := []string{"postgresql-15", "postgresql-15-postgis-3", "python3-etcd", "timescaledb-2-postgresql-15"}
	if d := cmp.Diff(want, got); err != nil || d != "" {
		t.Errorf("packages: %v (-want +got):\n%s", err, d)
	}
}
