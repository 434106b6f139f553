package systemd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

func TestDescribeUnitFile(t *testing.T) {
	t.Chdir(t.TempDir())
	unit, err := UnitText(Unit{Binary: "/usr/bin/pgha"})
	firewall, dropIn, firewallErr := FirewallUnitText("/usr/bin/pgha", "/policy")
	must.Succeed(t, errors.Join(err, firewallErr, os.Symlink(os.DevNull, "masked"), os.Mkdir("directory", 0o700)))
	for name, text := range map[string][]byte{"unit": unit, "firewall": firewall, "drop-in": dropIn, "empty": nil, "cut": unit[:99]} {
		must.Succeed(t, os.WriteFile(name, text, 0o600))
	}
	for name, want := range map[string]string{
		"unit": "", "firewall": "", "drop-in": "", "empty": "is empty", "cut": "is damaged", "masked": "is masked",
		"missing": "does not exist", "directory": "cannot be read",
	} {
		if got := describeUnitFile(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

func TestNewestDropIn(t *testing.T) {
	t.Chdir(t.TempDir())
	paths := []string{"service.d/all.conf", "pgha.service.d/a.conf", "pgha.service.d/b.conf"}
	for i, path := range paths {
		changed := time.Now().Add(-time.Duration(i) * time.Hour)
		must.Succeed(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)))
		must.Succeed(t, os.Chtimes(path, changed, changed))
	}
	for _, want := range paths[1:] {
		if got := NewestDropIn(UnitName, paths); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
		must.Succeed(t, DisableDropIn(want))
	}
}
