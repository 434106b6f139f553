package patroni

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Version is a Patroni version.
type Version struct{ Major, Minor, Patch int }

var versionPattern = regexp.MustCompile(`\b(\d{1,4})\.(\d{1,4})(?:\.(\d{1,4}))?`)

// ParseVersion finds the version in s, such as "3.0.2" or "patroni 4.1.0".
func ParseVersion(s string) (Version, error) {
	m := versionPattern.FindStringSubmatch(s)
	if m == nil {
		return Version{}, fmt.Errorf("no Patroni version in %q", strings.TrimSpace(s))
	}
	var n [3]int
	for i := range n {
		if m[i+1] == "" {
			continue
		}
		v, err := strconv.Atoi(m[i+1])
		if err != nil {
			return Version{}, fmt.Errorf("parse Patroni version %q: %w", m[0], err)
		}
		n[i] = v
	}
	return Version{Major: n[0], Minor: n[1], Patch: n[2]}, nil
}

// InstalledVersion runs bin to get its version, which also verifies that it works.
func InstalledVersion(ctx context.Context, bin string) (Version, error) {
	out, err := runPython(ctx, bin, runProgram, bin, "--version")
	if err != nil {
		return Version{}, err
	}
	v, err := ParseVersion(out.Stdout)
	if err != nil {
		return Version{}, fmt.Errorf("read the output of %s --version: %w", bin, err)
	}
	return v, nil
}

// String returns the version as Patroni prints it.
func (v Version) String() string {
	return fmt.Sprintf("%d.%d.%d", v.Major, v.Minor, v.Patch)
}

// Compare returns -1, 0 or +1 as v is older than, equal to or newer than w.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Major, w.Major), cmp.Compare(v.Minor, w.Minor), cmp.Compare(v.Patch, w.Patch))
}

// debian12Version and all versions from minModernVersion on are supported. Versions in between reject settings that pgha needs,
// or do not start under the launcher.
var debian12Version, minModernVersion = Version{3, 0, 2}, Version{3, 2, 0}

// postgresNeedingModern is the first PostgreSQL version with parameters that Debian 12's Patroni does not know.
const postgresNeedingModern = 16

// asyncIOPostgres is the first PostgreSQL version with I/O workers, which Patroni before minAsyncIOVersion mistakes for client sessions.
const asyncIOPostgres = 18

var minAsyncIOVersion = Version{4, 0, 7}

// CheckSupported returns an error if pgha cannot run this version at all.
func (v Version) CheckSupported() error {
	if v != debian12Version && v.Compare(minModernVersion) < 0 {
		return fmt.Errorf("patroni %s does not work with pgha: install %s or newer, or Debian 12's %s",
			v, minModernVersion, debian12Version)
	}
	return nil
}

// firstUntestedVersion follows the newest release series that the tests have run on.
var firstUntestedVersion = Version{4, 2, 0}

// IsUntested reports whether the version is newer than the tested ones. Its behaviour may have changed even if all patches fit.
func (v Version) IsUntested() bool { return v.Compare(firstUntestedVersion) >= 0 }

// CheckCompatible returns an error if a new cluster should not combine this version with the given PostgreSQL major version.
func (v Version) CheckCompatible(major int) error {
	if major >= postgresNeedingModern && v.Compare(minModernVersion) < 0 {
		return fmt.Errorf("patroni %s does not support the parameters of PostgreSQL %d: install Patroni %s or newer, or PostgreSQL %d",
			v, major, minModernVersion, postgresNeedingModern-1)
	}
	if major >= asyncIOPostgres && v.Compare(minAsyncIOVersion) < 0 {
		return fmt.Errorf("patroni %s does not support PostgreSQL %d: install Patroni %s or newer, or PostgreSQL %d",
			v, major, minAsyncIOVersion, asyncIOPostgres-1)
	}
	return nil
}

// BinaryPath is the path of Patroni in Debian's package.
const BinaryPath = "/usr/bin/patroni"
