package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// HeldPackages are patterns of the packages that pgha alone upgrades; each is
// matched from the beginning of a name.
var HeldPackages = []string{"postgresql", "libpq5$", "patroni", "python3-etcd", "haproxy", "etcd", "pgha", "pgbackrest", "timescaledb", "postgis"}

var held = regexp.MustCompile("^(?:" + strings.Join(HeldPackages, "|") + ")")

// ofMajor finds the major version of PostgreSQL that a package's name is for.
var ofMajor = regexp.MustCompile(`\bpostgresql(?:-[a-z][a-z0-9+.]*)*-(\d+)(?:-|$)`)

// InstalledHeld lists the installed packages of HeldPackages, but for those of other
// major versions of PostgreSQL, and for pgha, whose new version only `pgha upgrade`
// puts on trial. It fails on distributions without dpkg.
func InstalledHeld(ctx context.Context, major int) ([]string, error) {
	out, err := exec.CommandContext(ctx, "dpkg-query", "-W", "-f", "${db:Status-Abbrev} ${Package}\n").Output()
	if err != nil {
		return nil, fmt.Errorf("ask dpkg what is installed: %w", err)
	}
	var names []string
	for line := range strings.Lines(string(out)) {
		// "ii" is wanted and installed, "hi" held.
		if f := strings.Fields(line); len(f) == 2 && len(f[0]) > 1 && f[0][1] == 'i' {
			names = append(names, f[1])
		}
	}
	return heldOf(names, major), nil
}

func heldOf(names []string, major int) []string {
	out := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		m := ofMajor.FindStringSubmatch(name)
		return name == "pgha" || !held.MatchString(name) || m != nil && m[1] != strconv.Itoa(major)
	})
	slices.Sort(out)
	return slices.Compact(out)
}

// Where apt notes which packages came as mere dependencies, and dpkg the files of
// those that are installed.
const (
	aptStates = "/var/lib/apt/extended_states"
	dpkgInfo  = "/var/lib/dpkg/info"
)

// AutoInstalled lists the packages that a data node needs and apt takes for mere
// dependencies: apt autoremove removes them once nothing depends on them. So it is
// with PostgreSQL's after an upgrade of the distribution, which brings the next major
// version.
func AutoInstalled(major int) ([]string, error) {
	f, err := os.Open(aptStates)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // no apt, or it has never installed anything
	}
	if err != nil {
		return nil, fmt.Errorf("read apt's marks: %w", err)
	}
	defer func() { _ = f.Close() }() // it was only read
	names, err := autoInstalled(f, major)
	return slices.DeleteFunc(names, func(name string) bool {
		files, _ := filepath.Glob(filepath.Join(dpkgInfo, name+"*.list")) // postgresql-15.list, libpq5:amd64.list
		return !slices.ContainsFunc(files, func(path string) bool {
			installed, _, _ := strings.Cut(strings.TrimSuffix(filepath.Base(path), ".list"), ":")
			return installed == name
		})
	}), err
}

// autoInstalled reads apt's marks.
func autoInstalled(r io.Reader, major int) ([]string, error) {
	var out []string
	name := ""
	s := bufio.NewScanner(r)
	for s.Scan() {
		key, value, _ := strings.Cut(s.Text(), ": ")
		switch {
		case key == "Package":
			name = value
		case key == "Auto-Installed" && value == "1" && needed(name, major):
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out), s.Err()
}

// needed says whether a data node needs a package for itself, and not only what
// another one brings along.
func needed(name string, major int) bool {
	if slices.Contains([]string{"patroni", "python3-etcd", "python3-idna", "haproxy", "pgbouncer"}, name) {
		return true
	}
	m := ofMajor.FindStringSubmatch(name) // the server and its extensions
	return m != nil && m[1] == strconv.Itoa(major) && !strings.HasPrefix(name, "postgresql-client-") && !strings.HasPrefix(name, "postgresql-doc-")
}

// WantPackages marks packages as installed for their own sake, so that apt does not
// remove them by itself. It needs root.
func WantPackages(ctx context.Context, names []string, out io.Writer) error {
	cmd := exec.CommandContext(ctx, "apt-mark", append([]string{"manual", "--"}, names...)...)
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("mark %s as wanted: %w", strings.Join(names, " "), err)
	}
	return nil
}
