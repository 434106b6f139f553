//go:build integration || full

package programs

import (
	"os/exec"
	"strings"
	"testing"

	"pgha/internal/base/apt"
)

func TestAptOnPrimary(t *testing.T) {
	for _, c := range []struct {
		major                int
		asks, refuses, warns bool
	}{{17, true, true, false}, {17, false, false, true}, {0, true, false, false}, {15, true, false, false}} {
		var out strings.Builder
		err := checkServerPackages(apt.Installation{Replaced: []string{"curl", "postgresql-17"}, Asks: c.asks}, c.major, &out)
		if (err != nil) != c.refuses || (out.Len() > 0) != c.warns {
			t.Errorf("%+v: got %v and %q", c, err, &out)
		}
	}
}

// TestPatroniPackageIsTried packs the installed Patroni, also with another name for a method that a required patch replaces.
func TestPatroniPackageIsTried(t *testing.T) {
	dir := t.TempDir()
	pack := exec.CommandContext(t.Context(), "sh", "-ec", `modules=usr/lib/python3/dist-packages
		mkdir -p root/DEBIAN root/$modules
		cp -a /$modules/patroni root/$modules
		echo 'Package: patroni' >root/DEBIAN/control
		dpkg-deb --nocheck -Znone --build root fit.deb
		sed -i s/_handle_crash_recovery/_renamed/ root/$modules/patroni/ha.py
		dpkg-deb --nocheck -Znone --build root unfit.deb`)
	pack.Dir = dir
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, c := range []struct {
		file, other    string
		refuses, warns bool
	}{
		{"/fit.deb", "curl", false, false}, {"/unfit.deb", "curl", true, false}, {"/unfit.deb", "pgha", false, true},
		{"/missing.deb", "curl", false, true},
	} {
		var out strings.Builder
		next := apt.Installation{Archives: map[string]string{"patroni": dir + c.file, c.other: "/other.deb"}}
		err := checkPatroniPackage(t.Context(), next, &out)
		if (err != nil) != c.refuses || (out.Len() > 0) != c.warns || c.refuses && !strings.Contains(err.Error(), "does not fit") {
			t.Errorf("%+v: got %v and %q", c, err, &out)
		}
	}
}
