package programs

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/base/procstat"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// What packages have replaced on disk while it runs. Nothing is restarted for
// it: it is shown, and an operator restarts it when it suits.

const (
	// packagesLooked is how often it is looked whether a package has replaced what
	// runs.
	packagesLooked = 5 * time.Second
	// renewTimeout bounds the restart of Patroni, and the reload of HAProxy.
	renewTimeout = time.Minute
	// PackagesTimeout bounds an upgrade of packages.
	PackagesTimeout = 30 * time.Minute
)

// packages is what a node knows of its packages.
type packages struct {
	upgrading sync.Mutex // one upgrade at a time
	renewing  sync.Mutex // one restart of programs at a time
	reloading sync.Mutex // one reload of HAProxy at a time

	mu      sync.Mutex
	looked  time.Time
	pids    string // of what was looked at
	pending []api.PendingRestart
}

// running is a process of a part.
type running struct {
	part string
	pid  int
	// program is the file that a start would execute; "" for what the process
	// itself names.
	program string
	// script is what an interpreter has read, and started when.
	script  []string
	started time.Time
}

// PendingRestarts says which parts wait for a restart. It looks every few
// seconds at most, and when there is a new process.
func (ps *Programs) PendingRestarts(ctx context.Context) []api.PendingRestart {
	programs := ps.runningPrograms(ctx)
	pids := fmt.Sprint(programs)
	ps.packages.mu.Lock()
	defer ps.packages.mu.Unlock()
	if time.Since(ps.packages.looked) < packagesLooked && pids == ps.packages.pids {
		return ps.packages.pending
	}
	ps.packages.pending, ps.packages.looked, ps.packages.pids = lookPending(programs), time.Now(), pids
	return ps.packages.pending
}

// pendingNow is pendingRestarts for those who have just changed something.
func (ps *Programs) pendingNow(ctx context.Context) []api.PendingRestart {
	ps.packages.mu.Lock()
	ps.packages.looked = time.Time{}
	ps.packages.mu.Unlock()
	return ps.PendingRestarts(ctx)
}

func lookPending(programs []running) []api.PendingRestart {
	var out []api.PendingRestart
	for _, r := range programs {
		if slices.ContainsFunc(out, func(p api.PendingRestart) bool { return p.Part == r.part }) {
			continue
		}
		why := ""
		err := procstat.Inspect(r.pid, func() (err error) { why, err = replacedOnDisk("/proc", r); return err })
		if err != nil {
			continue // it has just ended, or is being started
		}
		if why != "" {
			out = append(out, api.PendingRestart{Part: r.part, Reason: why})
		}
	}
	return out
}

// runningPrograms lists the processes of the parts that run.
func (ps *Programs) runningPrograms(ctx context.Context) []running {
	var out []running
	if p := ps.host.Watcher.Latest(); p.PID != 0 {
		out = append(out, running{part: api.PartPostgres, pid: p.PID, program: filepath.Join(ps.n.Config.Postgres.BinDir, "postgres")})
	}
	if st := ps.Patroni.Status(); st.State == supervisor.Running {
		out = append(out, running{part: api.PartPatroni, pid: st.PID, script: patroniFiles, started: st.StartedAt})
	}
	if st := ps.HAProxy.Status(); st.State == supervisor.Running {
		out = append(out, running{part: api.PartHAProxy, pid: st.PID, program: haproxyBin})
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if info, err := ps.Runtime.Info(ctx); err == nil {
			if pid, err := strconv.Atoi(info["Pid"]); err == nil {
				out = append(out, running{part: api.PartHAProxy, pid: pid, program: haproxyBin})
			}
		}
	}
	if p := ps.pooler.process.Load(); p != nil {
		if st := p.Status(); st.State == supervisor.Running {
			out = append(out, running{part: api.PartPooler, pid: st.PID, program: poolerBin})
		}
	}
	return out
}

// patroniFiles change whenever Patroni's package is unpacked: the program, and
// dpkg's list of the package's files.
var patroniFiles = []string{patroni.Program, "/var/lib/dpkg/info/patroni.list"}

// replacedOnDisk says what of the files that a process was started from has been
// replaced since, "" for nothing. It fails when the process has gone.
func replacedOnDisk(proc string, r running) (string, error) {
	dir := filepath.Join(proc, strconv.Itoa(r.pid))
	link, err := os.Readlink(filepath.Join(dir, "exe"))
	if err != nil {
		return "", fmt.Errorf("look at process %d: %w", r.pid, err)
	}
	path, gone := strings.CutSuffix(link, " (deleted)")
	if r.program != "" {
		path = r.program
	}
	mine, err := os.Stat(filepath.Join(dir, "exe"))
	if err != nil {
		return "", fmt.Errorf("look at process %d: %w", r.pid, err)
	}
	now, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && gone:
		return "", nil // removed, not replaced: there is nothing to start
	case err != nil:
		return "", fmt.Errorf("look at %s: %w", path, err)
	case !os.SameFile(mine, now):
		return path + " was replaced", nil
	}
	for _, file := range r.script {
		var st syscall.Stat_t
		// Not the time of its content, which is of the package's making.
		if err := syscall.Stat(file, &st); err == nil && time.Unix(st.Ctim.Unix()).After(r.started) {
			return "its package was installed after it started", nil
		}
	}
	mapped, err := os.ReadFile(filepath.Join(dir, "maps"))
	if err != nil {
		return "", fmt.Errorf("look at process %d: %w", r.pid, err)
	}
	if lib := replacedLibrary(mapped); lib != "" {
		return filepath.Base(lib) + ", which it uses, was replaced", nil
	}
	return "", nil
}

// replacedLibrary finds a shared library in /proc/PID/maps that is no longer on
// disk, "" if there is none.
func replacedLibrary(mapped []byte) string {
	for s := bufio.NewScanner(bytes.NewReader(mapped)); s.Scan(); {
		f := strings.Fields(s.Text())
		// address permissions offset device inode path (deleted)
		if len(f) != 7 || f[6] != "(deleted)" || !strings.Contains(f[1], "x") {
			continue
		}
		if path := f[5]; strings.HasPrefix(path, "/usr/") || strings.HasPrefix(path, "/lib") {
			return path
		}
	}
	return ""
}

// Renew starts the Patroni, HAProxy and PgBouncer on disk in the place
// of those that run, where they are not the same. PostgreSQL goes on, and so do
// sessions, but for PgBouncer's: those end after their transactions.
func (ps *Programs) Renew(ctx context.Context) (parts []string, err error) {
	ps.packages.renewing.Lock()
	defer ps.packages.renewing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	parts = []string{}
	for _, p := range ps.pendingNow(ctx) {
		var err error
		switch p.Part {
		case api.PartPatroni:
			err = ps.renewPatroni(ctx, p.Reason)
		case api.PartHAProxy:
			err = ps.ReloadHAProxy(ctx)
		case api.PartPooler:
			if pooler := ps.pooler.process.Load(); pooler != nil { // it may have been switched off
				err = pooler.Restart(ctx, p.Reason)
			}
		default:
			continue
		}
		if err != nil {
			return parts, fmt.Errorf("start the new %s: %w", p.Part, err)
		}
		ps.n.Event(api.EventRestart, ps.n.Config.Name, api.ActorPgha, "%s was started again: %s", p.Part, p.Reason)
		parts = append(parts, p.Part)
	}
	ps.pendingNow(ctx)
	return parts, nil
}

// EndPatroni kills Patroni, which is started again at once and takes over the PostgreSQL that
// runs. One that has just ended by itself is, too.
func (ps *Programs) EndPatroni(why string) error {
	if err := ps.Patroni.Kill(why); !errors.Is(err, supervisor.ErrNotRunning) {
		return err
	}
	return nil
}

// renewPatroni has Patroni start anew, and waits until it answers.
func (ps *Programs) renewPatroni(ctx context.Context, why string) error {
	old := ps.Patroni.Status().PID
	if err := ps.EndPatroni(why); err != nil {
		return err
	}
	for {
		err := errors.New("it has not started yet")
		if st := ps.Patroni.Status(); st.State == supervisor.Running && st.PID != old {
			if err = ps.patroniAlive(ctx); err == nil {
				return nil
			}
		}
		if !node.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("wait for Patroni: %w; last: %w", context.Cause(ctx), err)
		}
	}
}

// packageNames are the packages that hold the parts of a node.
func (ps *Programs) packageNames() map[string]string {
	names := map[string]string{api.PartPatroni: "patroni", api.PartHAProxy: "haproxy"}
	if strings.HasPrefix(ps.n.Config.Postgres.BinDir, "/usr/lib/postgresql/") {
		names[api.PartPostgres] = fmt.Sprintf("postgresql-%d", ps.n.Config.PGMajor())
	}
	if ps.pooler.process.Load() != nil {
		names[api.PartPooler] = "pgbouncer"
	}
	return names
}

// Packages tells which versions this node runs, has and could have.
func (ps *Programs) Packages(ctx context.Context) (api.PackagesReport, error) {
	out := api.PackagesReport{Node: ps.n.Config.Name, Major: ps.n.Config.PGMajor()}
	names := ps.packageNames()
	known, err := host.Candidates(ctx, slices.Sorted(maps.Values(names))...)
	if err != nil {
		return out, err
	}
	runs := ps.runningVersions(ctx)
	pending := ps.pendingNow(ctx)
	for _, part := range []string{api.PartPostgres, api.PartPatroni, api.PartHAProxy, api.PartPooler} {
		if part == api.PartPooler && names[part] == "" {
			continue
		}
		p := api.PackageVersion{Part: part, Running: runs[part]}
		if c, ok := known[names[part]]; ok && c.Installed != "" {
			p.Package, p.Installed, p.Available = names[part], c.Installed, c.Available
		}
		for _, r := range pending {
			if r.Part == part {
				p.Pending = r.Reason
			}
		}
		out.Packages = append(out.Packages, p)
	}
	return out, nil
}

// runningVersions asks what runs for its version, in its own words.
func (ps *Programs) runningVersions(ctx context.Context) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	out := map[string]string{}
	if st, err := ps.n.PatroniAt(ps.n.World(), ps.n.Config.Address, ps.n.Config.Ports.Patroni).Status(ctx); err == nil {
		out[api.PartPatroni] = st.PatroniVersion
		if v := st.ServerVersion; v > 0 {
			out[api.PartPostgres] = fmt.Sprintf("%d.%d", v/10000, v%10000)
		}
	}
	if info, err := ps.Runtime.Info(ctx); err == nil {
		out[api.PartHAProxy] = info["Version"]
	}
	if ps.pooler.process.Load() != nil {
		if v, err := ps.poolerConsole().Version(ctx); err == nil {
			out[api.PartPooler] = v
		}
	}
	return out
}

// UpgradePackages upgrades this node's packages on disk; nothing is
// restarted. It goes on when whoever asked has gone: half an upgrade is worst.
func (ps *Programs) UpgradePackages(ctx context.Context) (changed []string, err error) {
	if !ps.packages.upgrading.TryLock() {
		return changed, cluster.Errorf(cluster.CodeConflict, "the packages of %s are being upgraded already: wait until that has ended", ps.n.Config.Name)
	}
	defer ps.packages.upgrading.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), PackagesTimeout)
	defer cancel()
	// Whatever updates of the host leave to pgha, for nobody else upgrades it.
	names, err := host.InstalledHeld(ctx, ps.n.Config.PGMajor())
	if err != nil {
		return changed, err
	}
	names = append(names, slices.Collect(maps.Values(ps.packageNames()))...)
	slices.Sort(names)
	before, err := host.Candidates(ctx, slices.Compact(names)...)
	if err != nil {
		return changed, err
	}
	names = minorUpgrades(before)
	ps.n.Log.Info("upgrading packages", "packages", names)
	if err := ps.onHost(ctx, hostPackages, names...); err != nil {
		return changed, err
	}
	after, err := host.Candidates(ctx, names...)
	if err != nil {
		return changed, err
	}
	changed = []string{}
	for _, name := range names {
		if a, b := before[name].Installed, after[name].Installed; a != b {
			changed = append(changed, fmt.Sprintf("%s %s -> %s", name, a, b))
		}
	}
	ps.pendingNow(ctx)
	return changed, nil
}

// minorUpgrades lists the installed packages that may be upgraded: Patroni and HAProxy
// of another major version are no matter of this, nor are packages that would bring
// another PostgreSQL.
func minorUpgrades(known map[string]host.Candidate) []string {
	var out []string
	for name, c := range known {
		// These count otherwise, and serve every major version.
		serves := strings.HasSuffix(name, "-common") || name == "libpq5"
		if c.Installed != "" && (serves || host.MajorVersion(c.Installed) == host.MajorVersion(c.Available)) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}
