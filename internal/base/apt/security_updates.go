package apt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/poll"
	"pgha/internal/base/reasons"
	"pgha/internal/base/run"
)

// RebootRequiredPath exists from an update that requires a reboot until that reboot.
const RebootRequiredPath = "/run/reboot-required"

var (
	upgradableRE = regexp.MustCompile(`(?m)^Inst (\S+) \[`)
	// indexRE matches a package index and its release fields in the output of apt-cache policy.
	indexRE = regexp.MustCompile(`(?m)^ *-?\d+ (.+)\n +release (.+)$`)
	// versionRE matches a version and its priority in a version table.
	versionRE = regexp.MustCompile(`^ (?:\*\*\*|   ) (\S+) (-?\d+)`)
	// serverPackageRE matches the packages of a PostgreSQL minor release.
	serverPackageRE = regexp.MustCompile(`^(libpq5|libpq-dev|postgresql(-client|-doc|-server-dev|-plperl|-plpython3|-pltcl)?-\d+(-jit)?)$`)
	// rebootPackageRE matches the kernel and the code that most services load. Debian does not request a reboot for all of them.
	rebootPackageRE = regexp.MustCompile(`^(linux-image-.*|.*-microcode|libc6|libssl\d.*|systemd|dbus)[:=]`)
)

// serverOrigins also supply PostgreSQL's minor releases: PGDG, and an earlier Debian release that has the cluster's major version.
var serverOrigins = []string{"origin=apt.postgresql.org", "origin=Debian,label=Debian-Security"}

// SecurityUpdates returns the pending security updates as NAME=VERSION, without updating apt's lists. It omits packages on
// hold, pgha, and new major versions of the cluster's packages.
func SecurityUpdates(ctx context.Context) ([]string, error) {
	simulation, err := run.Output(ctx, "apt-get", "--simulate", "-o", "APT::Get::Always-Include-Phased-Updates=true", "dist-upgrade")
	var names []string
	for _, m := range upgradableRE.FindAllStringSubmatch(simulation, -1) {
		names = append(names, m[1])
	}
	if err != nil || len(names) == 0 {
		return nil, err
	}
	indexes, err := run.Output(ctx, "apt-cache", "policy")
	if err != nil {
		return nil, err
	}
	versions, err := run.Output(ctx, "apt-cache", append([]string{"policy", "--"}, names...)...)
	if err != nil {
		return nil, err
	}
	return selectSecurityUpdates(host.LocalSystem(), indexes, versions), nil
}

// selectSecurityUpdates picks each package's newest version from a security origin, up to apt's candidate. indexes and versions
// are the output of apt-cache policy without and with package names.
func selectSecurityUpdates(s host.System, indexes, versions string) (updates []string) {
	releases := map[string]string{}
	for _, m := range indexRE.FindAllStringSubmatch(indexes, -1) {
		releases[m[1]] = m[2]
	}
	candidates := parsePolicy(versions)
	var name, version string
	var inRange, eligible bool
	for line := range strings.SplitSeq(versions, "\n") {
		if !strings.HasPrefix(line, " ") {
			name, inRange = strings.TrimSuffix(line, ":"), false
			continue
		}
		if m := versionRE.FindStringSubmatch(line); m != nil { // the newest version comes first
			c := candidates[name]
			version = m[1]
			inRange = (inRange || version == c.Available) && version != c.Installed
			newMajor := heldRE.MatchString(name) && MajorVersion(version) != MajorVersion(c.Installed)
			eligible = name != "pgha" && !newMajor && !strings.HasPrefix(m[2], "-")
			continue
		}
		_, index, _ := strings.Cut(strings.TrimSpace(line), " ")
		origins := s.SecurityOrigins
		if serverPackageRE.MatchString(name) {
			origins = slices.Concat(origins, serverOrigins)
		}
		if inRange && eligible && slices.ContainsFunc(origins, func(o string) bool { return matchesOrigin(s, o, releases[index]) }) {
			updates, inRange = append(updates, name+"="+version), false
		}
	}
	slices.Sort(updates)
	return updates
}

// matchesOrigin reports whether release, such as "o=Debian,n=bookworm", has all fields of an Origins-Pattern.
func matchesOrigin(s host.System, pattern, release string) bool {
	short := strings.NewReplacer("origin=", "o=", "codename=", "n=", "label=", "l=", "archive=", "a=", "${distro_codename}", s.Codename)
	for field := range strings.SplitSeq(short.Replace(pattern), ",") {
		if !strings.Contains(","+release+",", ","+field+",") {
			return false
		}
	}
	return true
}

// ErrListsUnavailable means that apt could not update its lists, so nothing was installed.
var ErrListsUnavailable = reasons.AptListsUnavailable.Attach(errors.New("apt cannot update its lists"))

// IsListsUnavailable reports whether err, also from another process or node, is [ErrListsUnavailable].
func IsListsUnavailable(err error) bool { return errors.Is(err, reasons.AptListsUnavailable) }

// listRetryDelays are the pauses between the attempts to update apt's lists. A mirror is inconsistent while it synchronizes.
var listRetryDelays = []time.Duration{5 * time.Second, 30 * time.Second}

func updateListsWithRetries(ctx context.Context, out io.Writer) error {
	for attempt := 0; ; attempt++ {
		err := aptGet(ctx, out, "update", "-o", "APT::Update::Error-Mode=any")
		if err == nil {
			return nil
		}
		if attempt == len(listRetryDelays) {
			return fmt.Errorf("%w: %w", ErrListsUnavailable, err)
		}
		if !poll.Sleep(ctx, listRetryDelays[attempt]) {
			return err
		}
	}
}

// unusedKernelRE matches the packages of one kernel release in a simulation of apt-get autoremove, which keeps the running and
// the newest kernel.
var unusedKernelRE = regexp.MustCompile(`(?m)^Remv (linux-(?:[a-z]+-)*(?:image|modules|headers|tools)-(?:[a-z]+-)*\d+\.\d+\S*) `)

// removeUnusedKernels keeps /boot from filling up. It leaves the other packages that apt considers unused.
func removeUnusedKernels(ctx context.Context, out io.Writer) error {
	simulation, err := run.Output(ctx, "apt-get", "--simulate", "autoremove")
	var names []string
	for _, m := range unusedKernelRE.FindAllStringSubmatch(simulation, -1) {
		names = append(names, m[1])
	}
	if err != nil || len(names) == 0 {
		return err
	}
	return aptGet(ctx, out, "remove", append([]string{"--yes", "--"}, names...)...)
}

// InstallSecurityUpdates updates apt's lists, then installs and returns the [SecurityUpdates]. It removes only unused kernels, and
// restarts none of the cluster's services. primaryMajor is as for [CheckSparesPrimary]. keepPostgres omits PostgreSQL and its extensions.
func InstallSecurityUpdates(ctx context.Context, primaryMajor int, keepPostgres bool, out io.Writer) ([]string, error) {
	if err := updateListsWithRetries(ctx, out); err != nil {
		return nil, err
	}
	updates, err := SecurityUpdates(ctx)
	if err != nil {
		return nil, err
	}
	if keepPostgres {
		updates = withoutPostgres(updates)
	}
	if err := CheckSparesPrimary(ctx, primaryMajor, updates); err != nil {
		return nil, err
	}
	if !IsRebootRequired() { // otherwise a new kernel has not proved yet that it boots
		if err := removeUnusedKernels(ctx, out); err != nil {
			_, _ = fmt.Fprintf(out, "unused kernels remain: %v\n", err) // the updates matter more
		}
	}
	var pkgs []Package
	for _, update := range updates {
		pkgs = append(pkgs, Package{Name: update})
	}
	// The request for a reboot comes first, because a failed installation may still have replaced these packages.
	if slices.ContainsFunc(updates, rebootPackageRE.MatchString) {
		if err := fsx.WriteFile(RebootRequiredPath, nil, 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return nil, fmt.Errorf("request a reboot: %w", err)
		}
	}
	// apt also runs without updates. A package that is still half configured then fails here again, and not on the next host.
	i := installer{dropIn: DropInPath, policy: policyGuard{path: policyPath}}
	// --mark-auto keeps each package's mark. Otherwise updated libraries can become manual, and autoremove would never remove them.
	return updates, i.install(ctx, pkgs, out, "--only-upgrade", "--mark-auto", "--no-remove", "--no-allow-change-held-packages")
}

// withoutPostgres omits the updates, as NAME=VERSION, that belong to a release of PostgreSQL or may depend on one.
func withoutPostgres(updates []string) []string {
	return slices.DeleteFunc(updates, func(update string) bool {
		name, _, _ := strings.Cut(update, "=")
		name, _, _ = strings.Cut(name, ":")
		return serverPackageRE.MatchString(name) || packageMajorRE.MatchString(name)
	})
}

// IsRebootRequired reports whether an installed update requires a reboot.
func IsRebootRequired() bool {
	_, err := os.Stat(RebootRequiredPath)
	return err == nil
}
