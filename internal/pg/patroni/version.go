package patroni

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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

// InstalledVersion asks the program bin for its version, and so whether it runs at all.
func InstalledVersion(ctx context.Context, bin string) (Version, error) {
	out, err := exec.CommandContext(ctx, bin, "--version").CombinedOutput()
	if err != nil {
		return Version{}, fmt.Errorf("run %s --version: %w: %s", bin, err, lastLine(string(out)))
	}
	v, err := ParseVersion(string(out))
	if err != nil {
		return Version{}, fmt.Errorf("read the output of %s --version: %w", bin, err)
	}
	return v, nil
}

// modules are where Python looks for Patroni, in its order.
var modules = []string{"/usr/local/lib/python3*/dist-packages", "/usr/lib/python3/dist-packages"}

// ModuleVersion reads which version Python would load. To ask the program for it takes a
// third of a second of a core.
func ModuleVersion() (Version, error) {
	for _, dir := range modules {
		found, err := filepath.Glob(filepath.Join(dir, "patroni", "version.py"))
		if err != nil || len(found) == 0 {
			continue
		}
		data, err := os.ReadFile(found[0])
		if err != nil {
			return Version{}, fmt.Errorf("read Patroni's version: %w", err)
		}
		_, text, _ := strings.Cut(string(data), "__version__ =")
		v, err := ParseVersion(text)
		if err != nil {
			return Version{}, fmt.Errorf("read %s: %w", found[0], err)
		}
		return v, nil
	}
	return Version{}, errors.New("there is no Patroni in " + strings.Join(modules, " or ") + ": apt-get install patroni")
}

// String returns the version as Patroni prints it.
func (v Version) String() string {
	return fmt.Sprintf("%d.%d.%d", v.Major, v.Minor, v.Patch)
}

// Compare returns -1, 0 or +1 as v is older than, equal to or newer than w.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Major, w.Major), cmp.Compare(v.Minor, w.Minor), cmp.Compare(v.Patch, w.Patch))
}

// Patroni that pgha can run: Debian 12's, and each from the second one on. What is in
// between refuses settings that pgha has to make, or does not start by the launcher.
var debian12, modern = Version{3, 0, 2}, Version{3, 2, 0}

// newerPostgres is the first PostgreSQL of which Debian 12's Patroni does not know all
// parameters: it drops those that it does not know.
const newerPostgres = 16

// asyncPostgres is the first PostgreSQL with processes for input and output, which a Patroni
// before forAsync takes for sessions of clients.
const asyncPostgres = 18

var forAsync = Version{4, 0, 7}

// Supported returns an error when pgha cannot run this version at all.
func (v Version) Supported() error {
	if v != debian12 && v.Compare(modern) < 0 {
		return fmt.Errorf("patroni %s does not work with pgha: install %s or newer, or Debian 12's %s", v, modern, debian12)
	}
	return nil
}

// Runs returns an error when this version should not run a PostgreSQL of a major
// version in a new cluster.
func (v Version) Runs(major int) error {
	if major >= newerPostgres && v.Compare(modern) < 0 {
		return fmt.Errorf("patroni %s does not know the parameters of PostgreSQL %d: install Patroni %s or newer, or PostgreSQL %d", v, major, modern, newerPostgres-1)
	}
	if major >= asyncPostgres && v.Compare(forAsync) < 0 {
		return fmt.Errorf("patroni %s does not know PostgreSQL %d: install Patroni %s or newer, or PostgreSQL %d", v, major, forAsync, asyncPostgres-1)
	}
	return nil
}

// lastLine returns the last line of s that is not blank.
func lastLine(s string) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return strings.TrimSpace(lines[len(lines)-1])
}

// Program is Patroni, where Debian's package has it.
const Program = "/usr/bin/patroni"
