package doctor

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/host/harden"
	"pgha/internal/model/cluster"
	"pgha/systemd"
)

func readClock(ctx context.Context, _ *subject) (put, error) {
	var t unix.Timex // asks, and sets nothing
	_, err := unix.Adjtimex(&t)
	yes := t.Status&unix.STA_UNSYNC == 0
	if errors.Is(err, unix.EPERM) { // the daemon's sandbox
		yes, err = systemd.ClockSynchronised(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("ask whether the clock is synchronised: %w", err)
	}
	return func(f *Facts) { f.Clock.Synchronised = yes }, nil
}

func readUnit(ctx context.Context, s *subject) (put, error) {
	if !systemd.Available() {
		return func(f *Facts) { f.Unit.None = true }, nil
	}
	var u Unit
	var err error
	if u.State, err = systemd.State(ctx); err != nil {
		return nil, err
	}
	patterns := systemd.CompetingUnits()
	if s.state.Role == cluster.RoleWitness {
		patterns = systemd.CompetingWitnessUnits()
	}
	if u.Competing, err = systemd.Competing(ctx, patterns...); err != nil {
		return nil, err
	}
	if _, err := os.Stat("/usr/sbin/needrestart"); err == nil {
		u.Needrestart = !systemd.NeedrestartKept()
	}
	if uid, _, _, err := host.LookupUser("postgres"); err == nil && uid >= firstPerson {
		out, err := exec.CommandContext(ctx, "busctl", "get-property", "org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager", "RemoveIPC").Output()
		u.RemovesIPC = err == nil && strings.TrimSpace(string(out)) == "b true" // without logind nobody removes it
	}
	return func(f *Facts) { f.Unit = u }, nil
}

// firstPerson is the lowest uid that is no system user's, whom logind spares.
const firstPerson = 1000

// What makes backups, for people and for apt.
const partBackups, pgBackRest = "pgBackRest", "pgbackrest"

// packages are those that hold the programs of a data node.
func (s *subject) packages() map[string]string {
	names := map[string]string{api.PartPatroni: "patroni", api.PartHAProxy: "haproxy", partBackups: pgBackRest}
	if major, ok := strings.CutPrefix(s.cfg.Postgres.BinDir, "/usr/lib/postgresql/"); ok {
		major, _, _ = strings.Cut(major, "/")
		names[api.PartPostgres] = "postgresql-" + major
	}
	return names
}

func readPrograms(ctx context.Context, s *subject) (put, error) {
	if s.cfgErr != nil {
		return nil, errors.New("pgha.yml, which says where they are, cannot be read")
	}
	known, err := installed(ctx, s)
	if err != nil {
		return nil, err
	}
	p := Programs{Versions: map[string]string{}, NoOldZones: host.LacksZones()}
	names := s.packages()
	for part, path := range map[string]string{
		api.PartPostgres: filepath.Join(s.cfg.Postgres.BinDir, "postgres"), api.PartPatroni: "/usr/bin/patroni", api.PartHAProxy: "/usr/sbin/haproxy",
	} {
		p.Versions[part] = known[names[part]].version
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			p.Missing = append(p.Missing, cmp.Or(names[part], part))
		}
	}
	if known["patroni"].version != "" { // otherwise it has brought its own
		for _, name := range patroniNeeds {
			if known[name].version == "" {
				p.Missing = append(p.Missing, name)
			}
		}
	}
	p.Versions[partBackups] = known[pgBackRest].version // without backups there is none
	slices.Sort(p.Missing)
	if systemd.Available() { // otherwise it is a container, whose packages nobody cleans up
		major, _ := strconv.Atoi(strings.TrimPrefix(names[api.PartPostgres], "postgresql-")) // 0: it comes from no package
		if p.Unwanted, err = host.AutoInstalled(major); err != nil {
			return nil, err
		}
		p.Former = host.FormerRelease(ctx, major)
	}
	return func(f *Facts) { f.Programs = p }, nil
}

// patroniNeeds are packages that Debian's Patroni does not depend on, and apt
// autoremove may take away.
var patroniNeeds = []string{"python3-etcd", "python3-idna"}

type installedPackage struct {
	version string
	held    bool
}

// installed asks dpkg for the node's packages; those that it does not know are left
// out, for programs may have come by other ways.
func installed(ctx context.Context, s *subject) (map[string]installedPackage, error) {
	args := []string{"-W", "-f", "${Package} ${db:Status-Abbrev} ${Version}\n"}
	args = append(args, patroniNeeds...)
	for _, name := range s.packages() {
		args = append(args, name)
	}
	out, err := exec.CommandContext(ctx, "dpkg-query", args...).Output()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) && !errors.Is(err, exec.ErrNotFound) {
		return nil, fmt.Errorf("ask dpkg for versions: %w", err)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("ask dpkg for versions: %w", ctx.Err())
	}
	found := map[string]installedPackage{}
	for lines := bufio.NewScanner(bytes.NewReader(out)); lines.Scan(); {
		// "ii" is wanted and installed, "hi" held.
		if f := strings.Fields(lines.Text()); len(f) == 3 && strings.HasSuffix(f[1], "i") {
			found[f[0]] = installedPackage{version: f[2], held: strings.HasPrefix(f[1], "h")}
		}
	}
	return found, nil
}

func readApt(ctx context.Context, s *subject) (put, error) {
	if _, err := os.Stat("/usr/bin/unattended-upgrade"); err != nil {
		return func(*Facts) {}, nil // it is not installed
	}
	out, err := exec.CommandContext(ctx, "apt-config", "dump").Output()
	if err != nil {
		return nil, fmt.Errorf("ask apt for its configuration: %w", err)
	}
	known, err := installed(ctx, s)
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
	a := parseApt(out, names)
	return func(f *Facts) { f.Apt = a }, nil
}

// parseApt reads what apt-config dump prints, and says which of the packages it
// leaves to unattended-upgrades.
func parseApt(dump []byte, packages []string) Apt {
	var a Apt
	var kept []*regexp.Regexp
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
				kept = append(kept, re)
			}
		}
	}
	for _, name := range sorted(packages) {
		free := true
		for _, re := range kept {
			free = free && !re.MatchString(name)
		}
		if free {
			a.Free = append(a.Free, name)
		}
	}
	return a
}

func readHarden(ctx context.Context, _ *subject) (put, error) {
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

func readFiles(_ context.Context, s *subject) (put, error) {
	var out Files
	if s.cfgErr != nil {
		out.ConfigError = s.cfgErr.Error()
	}
	for _, pattern := range []string{filepath.Join(s.paths.PKI(), "*.pem"), filepath.Join(s.paths.PKI(), "*.key"), s.paths.StatsPassword(), filepath.Join(s.paths.Lib, "patroni", "*.yml")} {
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
	aside := []string{filepath.Join(s.paths.Lib, "reset-*")}
	if dir := s.cfg.Postgres.DataDir; dir != "" {
		aside = append(aside, dir+".aside-*", dir+".failed-*")
	}
	for _, pattern := range aside {
		dirs, err := filepath.Glob(pattern)
		if err != nil {
			return nil, err
		}
		out.Aside = append(out.Aside, dirs...)
	}
	snapshots, err := api.ListSnapshots(s.paths)
	if err != nil {
		return nil, err
	}
	for _, snap := range snapshots {
		if snap.Damaged == "" && snap.At.After(out.Snapshot) {
			out.Snapshot = snap.At
		}
	}
	return func(f *Facts) { f.Files = out }, nil
}
