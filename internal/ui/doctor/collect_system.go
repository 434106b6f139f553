package doctor

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/base/apt"
	"pgha/internal/base/host"
	"pgha/internal/base/run"
	"pgha/internal/host/harden"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
	"pgha/systemd"
)

func readClock(ctx context.Context, _ *localNode) (applyFunc, error) {
	var t unix.Timex // zero modes: read only
	_, err := unix.Adjtimex(&t)
	synchronized := t.Status&unix.STA_UNSYNC == 0
	if errors.Is(err, unix.EPERM) { // blocked by the daemon's sandbox
		synchronized, err = systemd.ClockSynchronised(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("check clock synchronization: %w", err)
	}
	return func(f *Facts) { f.Clock.Synchronised = synchronized }, nil
}

func readUnit(ctx context.Context, s *localNode) (applyFunc, error) {
	if !systemd.Available() {
		return func(f *Facts) { f.Unit.None = true }, nil
	}
	var u Unit
	var err error
	u.State, err = systemd.State(ctx)
	if err != nil {
		return nil, err
	}
	patterns := systemd.CompetingUnits()
	if s.state.Role == cluster.RoleWitness {
		patterns = systemd.CompetingWitnessUnits()
	}
	u.Competing, err = systemd.Competing(ctx, patterns...)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat("/usr/sbin/needrestart"); err == nil {
		u.Needrestart = !systemd.NeedrestartKept()
	}
	if host.IsRegularUser("postgres") {
		out, err := run.Output(ctx, "busctl", "get-property", "org.freedesktop.login1",
			"/org/freedesktop/login1", "org.freedesktop.login1.Manager", "RemoveIPC")
		u.RemovesIPC = err == nil && strings.TrimSpace(out) == "b true" // false without logind
	}
	return func(f *Facts) { f.Unit = u }, nil
}

// The display name and the package name of pgBackRest.
const backupComponent, pgBackRest = "pgBackRest", "pgbackrest"

// packages returns the Debian package of each component of a data node.
func (n *localNode) packages() map[string]string {
	names := map[string]string{api.PartPatroni: "patroni", api.PartHAProxy: "haproxy", backupComponent: pgBackRest}
	if major, ok := strings.CutPrefix(n.cfg.Postgres.BinDir, "/usr/lib/postgresql/"); ok {
		major, _, _ = strings.Cut(major, "/")
		names[api.PartPostgres] = "postgresql-" + major
	}
	return names
}

func readPrograms(ctx context.Context, s *localNode) (applyFunc, error) {
	if s.cfgErr != nil {
		return nil, errors.New("pgha.yml, which has the paths of the binaries, cannot be read")
	}
	names := s.packages()
	known, err := queryPackages(ctx, slices.Collect(maps.Values(names)))
	if err != nil {
		return nil, err
	}
	p := inspectInstallation(s.cfg)
	p.findHolds(ctx)
	p.Versions, p.NoOldZones = map[string]string{}, apt.NeedsLegacyZones()
	for component, name := range names {
		p.Versions[component] = known[name].version // pgBackRest may be absent while backups are off
	}
	if systemd.Available() { // otherwise a container, where apt autoremove is not run
		major, _ := strconv.Atoi(strings.TrimPrefix(names[api.PartPostgres], "postgresql-")) // 0 if not from a package
		p.Unwanted, err = apt.AutoInstalled(major)
		if err != nil {
			return nil, err
		}
		p.NoSource = major != 0 && apt.LacksSource(ctx, major)
		if release, older := apt.OlderReleaseFor(major, host.LocalSystem()); older && p.NoSource {
			p.Former = release.ShortName()
		}
	}
	return func(f *Facts) { f.Programs = p }, nil
}

type installedPackage struct {
	version string
	held    bool
}

// queryPackages queries dpkg. Unknown packages are omitted, because a program may have been installed without dpkg.
func queryPackages(ctx context.Context, names []string) (map[string]installedPackage, error) {
	args := append([]string{"-W", "-f", "${Package} ${db:Status-Abbrev} ${Version}\n"}, names...)
	out, err := run.Output(ctx, "dpkg-query", args...)
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) && !errors.Is(err, exec.ErrNotFound) {
		return nil, fmt.Errorf("ask dpkg for versions: %w", err)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("ask dpkg for versions: %w", ctx.Err())
	}
	found := map[string]installedPackage{}
	for lines := bufio.NewScanner(strings.NewReader(out)); lines.Scan(); {
		// "ii" means installed, "hi" installed and held.
		if f := strings.Fields(lines.Text()); len(f) == 3 && strings.HasSuffix(f[1], "i") {
			found[f[0]] = installedPackage{version: f[2], held: strings.HasPrefix(f[1], "h")}
		}
	}
	return found, nil
}

func readApt(ctx context.Context, s *localNode) (applyFunc, error) {
	if _, err := os.Stat("/usr/bin/unattended-upgrade"); err != nil {
		return func(*Facts) {}, nil // not installed
	}
	out, err := run.Output(ctx, "apt-config", "dump")
	if err != nil {
		return nil, fmt.Errorf("ask apt for its configuration: %w", err)
	}
	known, err := queryPackages(ctx, slices.Collect(maps.Values(s.packages())))
	if err != nil {
		return nil, err
	}
	var names []string
	if s.state.Role == cluster.RoleData {
		for _, name := range s.packages() {
			if p, ok := known[name]; ok && !p.held {
				names = append(names, name)
			}
		}
	}
	a := parseApt([]byte(out), names)
	if a.Unattended && len(names) > 0 {
		a.Pending = pendingUpdates(ctx, names)
	}
	return func(f *Facts) { f.Apt = a }, nil
}

// pendingUpdates returns the packages that have a newer version. A slow apt yields none, and does not fail the other checks.
func pendingUpdates(ctx context.Context, names []string) []string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	versions, _ := apt.Candidates(ctx, names...)
	isCurrent := func(name string) bool { return versions[name].Available == versions[name].Installed }
	return slices.DeleteFunc(slices.Sorted(slices.Values(names)), isCurrent)
}

// parseApt parses the output of apt-config dump and lists the packages that unattended-upgrades may upgrade.
func parseApt(dump []byte, packages []string) Apt {
	var a Apt
	var blocklist []*regexp.Regexp
	for lines := bufio.NewScanner(bytes.NewReader(dump)); lines.Scan(); {
		key, value, ok := strings.Cut(strings.TrimSuffix(lines.Text(), ";"), " ")
		if value = strings.Trim(value, `"`); !ok {
			continue
		}
		on := value != "" && value != "0" && value != "false"
		switch key {
		case "APT::Periodic::Unattended-Upgrade":
			a.Unattended = on
		case "Unattended-Upgrade::Automatic-Reboot":
			a.Reboots = on
		case "Unattended-Upgrade::Package-Blacklist::":
			if re, err := regexp.Compile("^(?:" + value + ")"); err == nil {
				blocklist = append(blocklist, re)
			}
		}
	}
	for _, name := range slices.Sorted(slices.Values(packages)) {
		if !slices.ContainsFunc(blocklist, func(re *regexp.Regexp) bool { return re.MatchString(name) }) {
			a.Free = append(a.Free, name)
		}
	}
	return a
}

func readHarden(ctx context.Context, _ *localNode) (applyFunc, error) {
	drift, err := harden.Drift(ctx, harden.Local())
	if err != nil {
		return nil, err
	}
	var texts []string
	for _, d := range drift {
		texts = append(texts, d.Text)
	}
	return func(f *Facts) { f.Drift = texts }, nil
}

func readFiles(_ context.Context, s *localNode) (applyFunc, error) {
	var out Files
	if s.cfgErr != nil {
		out.ConfigError = s.cfgErr.Error()
	}
	for _, pattern := range []string{filepath.Join(s.paths.PKI(), "*.pem"), filepath.Join(s.paths.PKI(), "*.key"),
		s.paths.StatsPassword(), filepath.Join(s.paths.Lib, "patroni", "*.yml")} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			if st, err := os.Stat(file); err == nil && st.Mode().Perm()&0o007 != 0 {
				out.Open = append(out.Open, file)
			}
		}
	}
	resets, err := filepath.Glob(filepath.Join(s.paths.Lib, "reset-*"))
	if err != nil {
		return nil, err
	}
	out.Aside = resets
	for _, old := range patroni.ListOldData(s.cfg.Postgres.DataDir) {
		out.Aside = append(out.Aside, string(old))
		if old.MayBeOnlyCopy() {
			out.Kept = append(out.Kept, string(old))
		}
	}
	snapshots, err := api.ListSnapshots(s.paths)
	if err != nil {
		return nil, err
	}
	for _, snap := range snapshots {
		if snap.Damaged == "" && age.Credible(snap.At, time.Now()).After(out.Snapshot) {
			out.Snapshot = snap.At
		}
	}
	return func(f *Facts) { f.Files = out }, nil
}
