package apt

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"pgha/internal/base/host"
	"pgha/internal/base/run"
)

// Candidate is apt's version information for a package.
type Candidate struct {
	// Installed is the installed version, or "".
	Installed string
	// Available is the version that an upgrade would install, or Installed if none is newer.
	Available string
	// InRepository is set if a repository offers any version.
	InRepository bool
}

// Candidates queries apt without updating its lists. Unknown packages are omitted. It fails on distributions without apt.
func Candidates(ctx context.Context, names ...string) (map[string]Candidate, error) {
	out, err := run.Output(ctx, "apt-cache", append([]string{"policy", "--"}, names...)...)
	if err != nil {
		return nil, fmt.Errorf("query apt for the versions of %s: %w", strings.Join(names, ", "), err)
	}
	return parsePolicy(out), nil
}

// parsePolicy reads the output of apt-cache policy.
func parsePolicy(out string) map[string]Candidate {
	found := map[string]Candidate{}
	name := ""
	for s := bufio.NewScanner(strings.NewReader(out)); s.Scan(); {
		line := s.Text()
		if !strings.HasPrefix(line, " ") {
			name = strings.TrimSuffix(line, ":")
			continue
		}
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		c := found[name]
		if m := sourceRE.FindStringSubmatch(line); m != nil && m[1] != "/var/lib/dpkg/status" {
			c.InRepository = true
			found[name] = c
		}
		if value == "(none)" {
			value = ""
		}
		switch key {
		case "Installed":
			c.Installed = value
		case "Candidate":
			c.Available = value
		default:
			continue
		}
		found[name] = c
	}
	return found
}

// sourceRE matches the priority and origin of a version.
var sourceRE = regexp.MustCompile(`^ +-?\d+ (\S+)`)

// UpgradePackages is like [InstallPackages] but only upgrades the named packages that are installed. It removes nothing and
// restarts no PostgreSQL, Patroni or HAProxy service. primaryMajor is as for [CheckSparesPrimary].
func UpgradePackages(ctx context.Context, names []string, primaryMajor int, out io.Writer) error {
	var pkgs []Package
	for _, n := range names {
		pkgs = append(pkgs, Package{Name: n})
	}
	if len(pkgs) == 0 {
		return nil
	}
	if !host.IsRoot() {
		return fmt.Errorf("upgrade %s: not root: run the command with sudo", strings.Join(names, " "))
	}
	i := installer{dropIn: DropInPath, policy: policyGuard{path: policyPath}}
	i.check = func() error { return CheckSparesPrimary(ctx, primaryMajor, names) }
	return i.install(ctx, pkgs, out, "--only-upgrade", "--no-remove")
}

var majorPattern = regexp.MustCompile(`^(?:\d+:)?(\d+)`)

// MajorVersion returns the major number of a Debian package version, or 0.
func MajorVersion(version string) int {
	m := majorPattern.FindStringSubmatch(version)
	if m == nil {
		return 0
	}
	major, err := strconv.Atoi(m[1])
	if err != nil {
		return 0
	}
	return major
}
