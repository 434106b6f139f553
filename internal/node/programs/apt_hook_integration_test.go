//go:build integration || full

package programs

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"pgha/internal/base/apt"
)

func TestAptOnPrimary(t *testing.T) {
	for _, c := range []struct {
		major         int
		asks, refuses bool
	}{{17, true, true}, {17, false, false}, {0, true, false}, {15, true, false}} {
		err := checkServerPackages(apt.Installation{Replaced: []string{"curl", "postgresql-17"}, Asks: c.asks}, c.major)
		if (err != nil) != c.refuses {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestAptSwitchesOverFirst(t *testing.T) {
	server := []string{"postgresql-17"}
	for _, c := range []struct {
		packages        []string
		failure         error
		switches, warns bool
	}{{server, nil, true, false}, {server, errors.New("no replica"), true, true}, {nil, nil, false, false}} {
		var out strings.Builder
		switched := false
		sparePrimary(c.packages, &out, func() error {
			switched = true
			return c.failure
		})
		if switched != c.switches || strings.Contains(out.String(), "warning") != c.warns {
			t.Errorf("%+v: switched is %t, with %q", c, switched, &out)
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
		dpkg-deb --nocheck -Znone --build root unfit.deb
		pack() {
			mkdir -p "$1/DEBIAN" "$(dirname "$1/$2")"
			echo 'Package: other' >"$1/DEBIAN/control"
			echo "$3" >"$1/$2"
			chmod +x "$1/$2"
			dpkg-deb --nocheck -Znone --build "$1" "$1.deb"
		}
		pack module $modules/unused.py ''
		pack broken $modules/yaml.py 'raise ImportError("it does not fit")'
		pack accepts usr/bin/pgha '#!/bin/sh'
		pack refuses usr/bin/pgha '#!/bin/sh
			grep -q "^patroni - < 1 /.*/fit.deb" && exit 42'`)
	pack.Dir = dir
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, c := range []struct {
		file, other, otherFile string
		refuses, warns         bool
	}{
		{"/fit.deb", "curl", "/missing.deb", false, false}, {"/unfit.deb", "curl", "/missing.deb", true, false},
		{"/missing.deb", "curl", "/missing.deb", false, true},
		{"/unfit.deb", "python3-unused", "/module.deb", true, false}, {"/fit.deb", "python3-yaml", "/broken.deb", true, false},
		{"/unfit.deb", "python3", "/module.deb", false, true},
		{"/unfit.deb", "pgha", "/accepts.deb", false, false}, {"/fit.deb", "pgha", "/refuses.deb", true, false},
		{"/unfit.deb", "pgha", "/missing.deb", false, true},
	} {
		var out strings.Builder
		next := apt.Installation{Archives: map[string]string{"patroni": dir + c.file, c.other: dir + c.otherFile}}
		err := checkPatroniPackage(t.Context(), next, &out)
		if (err != nil) != c.refuses || (out.Len() > 0) != c.warns || c.refuses && !strings.Contains(err.Error(), "does not fit") {
			t.Errorf("%+v: got %v and %q", c, err, &out)
		}
	}
}
