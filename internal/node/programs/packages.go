package programs

import (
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
	"pgha/internal/base/apt"
	"pgha/internal/base/poll"
	"pgha/internal/base/procstat"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// This file detects running processes whose files a package upgrade has replaced. They are only reported; the operator chooses
// when to restart them.

const (
	packageScanInterval = 5 * time.Second
	// restartTimeout bounds a restart of Patroni and a reload of HAProxy.
	restartTimeout = time.Minute
	// PackagesTimeout bounds an upgrade of packages.
	PackagesTimeout = 30 * time.Minute
)

type packageState struct {
	upgradeMu sync.Mutex // one upgrade at a time
	restartMu sync.Mutex // one RestartOutdated at a time
	reloadMu  sync.Mutex // one reload of HAProxy at a time

	mu        sync.Mutex
	scannedAt time.Time
	pids      string // identifies the scanned processes
	pending   []api.PendingRestart
}

type runningProcess struct {
	component string
	pid       int
	// binary is the file that a restart would execute; "" means the target of /proc/PID/exe.
	binary string
	// scripts are the files that an interpreter read at the time started.
	scripts []string
	started time.Time
}

// PendingRestarts returns the components that need a restart. The result is cached for packageScanInterval, or until a process changes.
func (m *Manager) PendingRestarts(ctx context.Context) []api.PendingRestart {
	processes := m.runningProcesses(ctx)
	pids := fmt.Sprint(processes)
	m.packages.mu.Lock()
	defer m.packages.mu.Unlock()
	if time.Since(m.packages.scannedAt) < packageScanInterval && pids == m.packages.pids {
		return m.packages.pending
	}
	m.packages.pending, m.packages.scannedAt, m.packages.pids = scanPendingRestarts(processes), time.Now(), pids
	return m.packages.pending
}

// refreshPendingRestarts is like PendingRestarts but bypasses the cache.
func (m *Manager) refreshPendingRestarts(ctx context.Context) []api.PendingRestart {
	m.packages.mu.Lock()
	m.packages.scannedAt = time.Time{}
	m.packages.mu.Unlock()
	return m.PendingRestarts(ctx)
}

func scanPendingRestarts(processes []runningProcess) []api.PendingRestart {
	var out []api.PendingRestart
	for _, r := range processes {
		if slices.ContainsFunc(out, func(p api.PendingRestart) bool { return p.Part == r.component }) {
			continue
		}
		cause := ""
		err := procstat.Inspect(r.pid, func() (err error) { cause, err = replacedOnDisk("/proc", r); return err })
		if err != nil {
			continue // the process has just exited or is starting
		}
		if cause != "" {
			out = append(out, api.PendingRestart{Part: r.component, Reason: cause})
		}
	}
	return out
}

func (m *Manager) runningProcesses(ctx context.Context) []runningProcess {
	var out []runningProcess
	if p := m.deps.Watcher.Latest(); p.PID != 0 {
		out = append(out,
			runningProcess{component: api.PartPostgres, pid: p.PID, binary: filepath.Join(m.n.Config.Postgres.BinDir, "postgres")})
	}
	if st := m.Patroni.Status(); st.State == supervisor.Running {
		out = append(out, patroniProcess(st))
	}
	if st := m.HAProxy.Status(); st.State == supervisor.Running {
		out = append(out, runningProcess{component: api.PartHAProxy, pid: st.PID, binary: haproxyBin})
		if pid, err := m.newestHAProxyWorker(ctx); err == nil {
			out = append(out, runningProcess{component: api.PartHAProxy, pid: pid, binary: haproxyBin})
		}
	}
	if p := m.pooler.process.Load(); p != nil {
		if st := p.Status(); st.State == supervisor.Running {
			out = append(out, runningProcess{component: api.PartPooler, pid: st.PID, binary: poolerBin})
		}
	}
	return out
}

func patroniProcess(st supervisor.Status) runningProcess {
	return runningProcess{component: api.PartPatroni, pid: st.PID, scripts: patroniFiles, started: st.StartedAt}
}

// patroniFiles change whenever Patroni's package is unpacked: the program, and
// dpkg's list of the package's files.
var patroniFiles = []string{patroni.BinaryPath, "/var/lib/dpkg/info/patroni.list"}

// replacedOnDisk describes which of a process's files was replaced since it started, or returns "". It fails if the process has exited.
func replacedOnDisk(proc string, r runningProcess) (string, error) {
	dir := filepath.Join(proc, strconv.Itoa(r.pid))
	link, err := os.Readlink(filepath.Join(dir, "exe"))
	if err != nil {
		return "", fmt.Errorf("look at process %d: %w", r.pid, err)
	}
	path, deleted := strings.CutSuffix(link, " (deleted)")
	if r.binary != "" {
		path = r.binary
	}
	loaded, err := os.Stat(filepath.Join(dir, "exe"))
	if err != nil {
		return "", fmt.Errorf("look at process %d: %w", r.pid, err)
	}
	onDisk, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && deleted:
		return "", nil // removed, not replaced: there is nothing to start
	case err != nil:
		return "", fmt.Errorf("look at %s: %w", path, err)
	case !os.SameFile(loaded, onDisk):
		return path + " was replaced", nil
	}
	for _, file := range r.scripts {
		var st syscall.Stat_t
		// Use ctime: mtime is the package's build time.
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
	for line := range bytes.Lines(mapped) {
		if !bytes.Contains(line, []byte("(deleted)")) {
			continue
		}
		f := strings.Fields(string(line))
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

// RestartOutdated restarts Patroni, HAProxy and PgBouncer if their files were replaced. PostgreSQL and its sessions continue,
// except that PgBouncer's sessions close after their transactions.
func (m *Manager) RestartOutdated(ctx context.Context) (restarted []string, err error) {
	m.packages.restartMu.Lock()
	defer m.packages.restartMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	restarted = []string{}
	for _, p := range m.refreshPendingRestarts(ctx) {
		var err error
		switch p.Part {
		case api.PartPatroni:
			err = m.restartPatroni(ctx, p.Reason)
		case api.PartHAProxy:
			err = m.ReloadHAProxy(ctx)
		case api.PartPooler:
			if pooler := m.pooler.process.Load(); pooler != nil { // the pooler may have been disabled
				err = pooler.Restart(ctx, p.Reason)
			}
		default:
			continue
		}
		if err != nil {
			return restarted, fmt.Errorf("start the new %s: %w", p.Part, err)
		}
		m.n.Event(api.EventRestart, m.n.Config.Name, api.ActorPgha, "%s was restarted: %s", p.Part, p.Reason)
		restarted = append(restarted, p.Part)
	}
	m.refreshPendingRestarts(ctx)
	return restarted, nil
}

// KillPatroni kills Patroni, which restarts immediately and takes over the running PostgreSQL. A Patroni that has just exited
// restarts too, so that is not an error.
func (m *Manager) KillPatroni(cause string) error {
	if err := m.Patroni.Kill(cause); !errors.Is(err, supervisor.ErrNotRunning) {
		return err
	}
	return nil
}

// restartPatroni restarts Patroni, if the installed version would start, and waits until it responds.
func (m *Manager) restartPatroni(ctx context.Context, cause string) error {
	if err := m.CheckPatroni(ctx); err != nil {
		return err
	}
	old := m.Patroni.Status().PID
	if err := m.KillPatroni(cause); err != nil {
		return err
	}
	for {
		err := errors.New("it has not started yet")
		if st := m.Patroni.Status(); st.State == supervisor.Running && st.PID != old {
			if err = m.probePatroni(ctx); err == nil {
				return nil
			}
		}
		if !poll.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("wait for Patroni: %w; last: %w", context.Cause(ctx), err)
		}
	}
}

// packageNames maps each component to its package.
func (m *Manager) packageNames() map[string]string {
	names := map[string]string{api.PartPatroni: "patroni", api.PartHAProxy: "haproxy"}
	if strings.HasPrefix(m.n.Config.Postgres.BinDir, "/usr/lib/postgresql/") {
		names[api.PartPostgres] = fmt.Sprintf("postgresql-%d", m.n.Config.PGMajor())
	}
	if m.pooler.process.Load() != nil {
		names[api.PartPooler] = "pgbouncer"
	}
	return names
}

// Packages returns this node's running, installed and available versions.
func (m *Manager) Packages(ctx context.Context) (api.PackagesReport, error) {
	out := api.PackagesReport{Node: m.n.Config.Name, Major: m.n.Config.PGMajor()}
	names := m.packageNames()
	candidates, err := apt.Candidates(ctx, slices.Sorted(maps.Values(names))...)
	if err != nil {
		return out, err
	}
	versions := m.runningVersions(ctx)
	pending := m.refreshPendingRestarts(ctx)
	for _, component := range []string{api.PartPostgres, api.PartPatroni, api.PartHAProxy, api.PartPooler} {
		if component == api.PartPooler && names[component] == "" {
			continue
		}
		p := api.PackageVersion{Part: component, Running: versions[component]}
		if c, ok := candidates[names[component]]; ok && c.Installed != "" {
			p.Package, p.Installed, p.Available = names[component], c.Installed, c.Available
		}
		for _, r := range pending {
			if r.Part == component {
				p.Pending = r.Reason
			}
		}
		out.Packages = append(out.Packages, p)
	}
	return out, nil
}

// runningVersions returns the version that each running process reports.
func (m *Manager) runningVersions(ctx context.Context) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	out := map[string]string{}
	if st, err := m.n.PatroniAt(m.n.World(), m.n.Config.Address, m.n.Config.Ports.Patroni).Status(ctx); err == nil {
		out[api.PartPatroni] = st.PatroniVersion
		if v := st.ServerVersion; v > 0 {
			out[api.PartPostgres] = fmt.Sprintf("%d.%d", v/10000, v%10000)
		}
	}
	if info, err := m.Runtime.Info(ctx); err == nil {
		out[api.PartHAProxy] = info["Version"]
	}
	if m.pooler.process.Load() != nil {
		if v, err := m.PoolerConsole().Version(ctx); err == nil {
			out[api.PartPooler] = v
		}
	}
	return out
}

// UpgradePackages upgrades this node's packages without restarting any process. It ignores cancellation to avoid a partial upgrade.
func (m *Manager) UpgradePackages(ctx context.Context) (changed []string, err error) {
	if !m.packages.upgradeMu.TryLock() {
		return changed, cluster.Errorf(cluster.CodeConflict, "the packages of %s are being upgraded already: wait until that has ended",
			m.n.Config.Name)
	}
	defer m.packages.upgradeMu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), PackagesTimeout)
	defer cancel()
	// Include the packages held back from host updates: only pgha upgrades them.
	names, err := apt.InstalledHeld(ctx, m.n.Config.PGMajor())
	if err != nil {
		return changed, err
	}
	names = append(names, slices.Collect(maps.Values(m.packageNames()))...)
	slices.Sort(names)
	before, err := apt.Candidates(ctx, slices.Compact(names)...)
	if err != nil {
		return changed, err
	}
	names = minorUpgrades(before)
	m.n.Log.Info("upgrading packages", "packages", names)
	if err := m.runOnHost(ctx, hostUpgrade, names...); err != nil {
		return changed, err
	}
	after, err := apt.Candidates(ctx, names...)
	if err != nil {
		return changed, err
	}
	changed = []string{}
	for _, name := range names {
		if a, b := before[name].Installed, after[name].Installed; a != b {
			changed = append(changed, fmt.Sprintf("%s %s -> %s", name, a, b))
		}
	}
	m.refreshPendingRestarts(ctx)
	return changed, nil
}

// minorUpgrades returns the installed packages that may be upgraded. It excludes packages that would bring another major version
// of Patroni, HAProxy or PostgreSQL.
func minorUpgrades(candidates map[string]apt.Candidate) []string {
	var out []string
	for name, c := range candidates {
		// These packages are versioned separately and work with every major version.
		shared := strings.HasSuffix(name, "-common") || name == "libpq5"
		if c.Installed != "" && (shared || apt.MajorVersion(c.Installed) == apt.MajorVersion(c.Available)) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}
