package apt

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/run"
)

// HeldPackages are prefix patterns of the packages that only pgha upgrades.
var HeldPackages = []string{"postgresql", "libpq5$", "patroni", "python3-etcd", "haproxy",
	"etcd", "pgha", "pgbackrest", "timescaledb", "postgis"}

var heldRE = regexp.MustCompile("^(?:" + strings.Join(HeldPackages, "|") + ")")

// packageMajorRE extracts the PostgreSQL major version from a package name.
var packageMajorRE = regexp.MustCompile(`\bpostgresql(?:-[a-z][a-z0-9+.]*)*-(\d+)(?:-|$)`)

// InstalledHeld lists the installed HeldPackages. It omits other PostgreSQL major versions and pgha itself, because only `pgha
// upgrade` gives a new version a trial run. It fails on distributions without dpkg.
func InstalledHeld(ctx context.Context, major int) ([]string, error) {
	out, err := run.Output(ctx, "dpkg-query", "-W", "-f", "${db:Status-Abbrev} ${Package}\n")
	if err != nil {
		return nil, fmt.Errorf("list installed packages with dpkg: %w", err)
	}
	var names []string
	for line := range strings.Lines(out) {
		// "ii" is installed; "hi" is installed and held.
		if f := strings.Fields(line); len(f) == 2 && len(f[0]) > 1 && f[0][1] == 'i' {
			names = append(names, f[1])
		}
	}
	return filterHeld(names, major), nil
}

// IsInstalled reports whether dpkg has a package completely installed.
func IsInstalled(ctx context.Context, name string) bool {
	status, _ := run.Output(ctx, "dpkg-query", "-W", "-f", "${db:Status-Status}", "--", name) // fails for an unknown package
	return strings.TrimSpace(status) == "installed"
}

func filterHeld(names []string, major int) []string {
	out := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		m := packageMajorRE.FindStringSubmatch(name)
		return name == "pgha" || !heldRE.MatchString(name) || m != nil && m[1] != strconv.Itoa(major)
	})
	slices.Sort(out)
	return slices.Compact(out)
}

// Locations of apt's auto-installed marks and dpkg's file lists.
const (
	aptStates = "/var/lib/apt/extended_states"
	dpkgInfo  = "/var/lib/dpkg/info"
)

// AutoInstalled lists the packages that a data node needs but that are marked as automatically installed. apt autoremove deletes
// them once nothing depends on them, as happens to PostgreSQL when a distribution upgrade brings the next major version.
func AutoInstalled(major int) ([]string, error) {
	f, err := os.Open(aptStates)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // no apt, or it has never installed anything
	}
	if err != nil {
		return nil, fmt.Errorf("read apt's marks: %w", err)
	}
	defer func() { _ = f.Close() }() // read-only
	names, err := parseAutoInstalled(f, major)
	return slices.DeleteFunc(names, func(name string) bool {
		files, _ := filepath.Glob(filepath.Join(dpkgInfo, name+"*.list")) // postgresql-15.list, libpq5:amd64.list
		return !slices.ContainsFunc(files, func(path string) bool {
			installed, _, _ := strings.Cut(strings.TrimSuffix(filepath.Base(path), ".list"), ":")
			return installed == name
		})
	}), err
}

func parseAutoInstalled(r io.Reader, major int) ([]string, error) {
	var out []string
	name := ""
	s := bufio.NewScanner(r)
	for s.Scan() {
		key, value, _ := strings.Cut(s.Text(), ": ")
		switch {
		case key == "Package":
			name = value
		case key == "Auto-Installed" && value == "1" && isRequired(name, major):
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out), s.Err()
}

// isRequired reports whether a data node needs a package directly.
func isRequired(name string, major int) bool {
	if slices.Contains([]string{"patroni", "python3-etcd", "python3-idna", "haproxy", "pgbouncer"}, name) {
		return true
	}
	m := packageMajorRE.FindStringSubmatch(name) // the server and its extensions
	return m != nil && m[1] == strconv.Itoa(major) && !strings.HasPrefix(name, "postgresql-client-") &&
		!strings.HasPrefix(name, "postgresql-doc-")
}

// MarkManual marks packages as manually installed, which protects them from autoremove. It needs root.
func MarkManual(ctx context.Context, names []string, out io.Writer) error {
	return stream(Command(ctx, "apt-mark", append([]string{"manual", "--"}, names...)...), out, "apt-mark manual "+strings.Join(names, " "))
}
