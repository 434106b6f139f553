package programs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/pg/haproxy"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

const (
	haproxyBin = "/usr/sbin/haproxy"

	// checkTimeout bounds the check of a configuration by its own program, so that
	// one that hangs does not hold up the reconciler for ever.
	checkTimeout = time.Minute

	// Children log to files of their own: a pipe would end with the daemon.
	logMax  = 20 << 20
	logKeep = 3

	// haproxyFiles is what HAProxy needs for its usual number of sessions, two files
	// each, with room to spare. For more it raises the limit by itself.
	haproxyFiles = 16384
)

// Scores for the OOM killer, next to the daemon's own -900: etcd and Patroni
// are what the cluster stands on, and small.
const patroniOOM, haproxyOOM, heartOOM = -800, -500, -900

// HeartScore is that of the process which stays in contact with the other members.
func HeartScore() *int { return oomScore(heartOOM) }

// oomScore is want, or nil where this process may not set it: without
// CAP_SYS_RESOURCE a score can only be raised.
func oomScore(want int) *int {
	own, err := os.ReadFile("/proc/self/oom_score_adj")
	if err != nil {
		return nil
	}
	if now, err := strconv.Atoi(strings.TrimSpace(string(own))); err != nil || now > want {
		return nil
	}
	return &want
}

// Programs are Patroni with its PostgreSQL, HAProxy and PgBouncer on this host. That of a
// witness is nil: it has none to take over or to stop.
type Programs struct {
	Patroni, HAProxy *supervisor.Process
	// Runtime speaks with the HAProxy that runs.
	Runtime *haproxy.Runtime

	n       *node.Node
	host    Host
	version patroni.Version
	hooks   Hooks

	patient      time.Time // used by the reconciler: until when new sessions wait for long
	haproxyStale bool      // used by the reconciler: HAProxy has not loaded its configuration
	packages     packages
	pooler       pooler
	spent        map[string]spent // by process; used by MeasureChildren alone
	aside        sync.Mutex       // held while the data directory is moved aside

	mu    sync.Mutex
	taken int64 // revision of the settings that this node follows
}

// Host is what the package is given of this node.
type Host struct {
	Log     *slog.Logger
	Owners  install.Owners
	Holds   *Holds
	Watcher *postgres.Watcher
	// Gate is what the gate says; the zero value before there is one.
	Gate func() gate.Status
	// Hooks prepares what Patroni runs.
	Hooks func() (Hooks, error)
	// Sessions counts the connections to a port of this host.
	Sessions func(ctx context.Context, port uint16) (int, error)
	// Archive is the archive_command of the cluster's backups, "" while they are off, where
	// these parameters are in the settings.
	Archive func(parameters map[string]string) string
	// Observe reads the cluster's state now.
	Observe func(context.Context) (node.World, error)
	// Voters names the members that etcd may be waiting for.
	Voters func() string
	// Lost are the members that a recovery of the quorum left behind.
	Lost func() []cluster.Member
	// SettingsParts names the reconcile steps that apply the settings.
	SettingsParts []api.Code
	// EtcdAddr is where Patroni finds etcd.
	EtcdAddr string
	// Foreground is true when no service manager keeps the daemon.
	Foreground bool
	// Installed is the path of the daemon's program.
	Installed string
}

// Hooks are the commands that Patroni runs.
type Hooks struct {
	PrePromote string // before a promotion
	BeforeStop string // before it stops PostgreSQL
}

// New returns the programs of a data node without any I/O, so that the daemon can pass them to its other components.
// Call [Programs.Prepare] before any other method.
func New(n *node.Node) *Programs {
	return &Programs{n: n, spent: map[string]spent{}, Runtime: &haproxy.Runtime{Socket: n.Paths.ProxySocket()}}
}

// Prepare creates the directories and the supervisors. It starts no program.
func (ps *Programs) Prepare(host Host) error {
	ps.host = host
	if err := ps.makeDataDirs(); err != nil {
		return err
	}
	var err error
	if ps.version, err = patroni.ModuleVersion(); err != nil {
		return err
	}
	path, args, err := ps.patroniCommand()
	if err != nil {
		return fmt.Errorf("prepare Patroni: %w", err)
	}
	if ps.hooks, err = host.Hooks(); err != nil {
		return fmt.Errorf("prepare Patroni's hook: %w", err)
	}
	if ps.Patroni, err = supervisor.New(ps.patroniSpec(path, args), host.Log); err != nil {
		return fmt.Errorf("prepare Patroni: %w", err)
	}
	if ps.HAProxy, err = supervisor.New(ps.haproxySpec(), host.Log); err != nil {
		return fmt.Errorf("prepare HAProxy: %w", err)
	}
	return nil
}

// DatabaseUser returns PostgreSQL's operating system user.
func (ps *Programs) DatabaseUser() supervisor.User { return *ps.host.Owners.Postgres }

// Children are the processes that this data node supervises.
func (ps *Programs) Children() []*supervisor.Process {
	all := []*supervisor.Process{ps.Patroni, ps.HAProxy}
	if p := ps.pooler.process.Load(); p != nil {
		all = append(all, p)
	}
	return all
}

// Adopt takes over what an earlier daemon has left running.
func (ps *Programs) Adopt(ctx context.Context) {
	if ps == nil {
		return
	}
	ps.n.Problem(api.CodeBootstrap, ps.endUnfinishedBootstrap(ctx))
	for _, p := range []*supervisor.Process{ps.Patroni, ps.HAProxy} {
		adopted, err := p.Adopt(ctx)
		name := p.Status().Name
		ps.n.RecordCondition(api.Condition{Code: api.CodeProcessStart, Subject: name}, err)
		if adopted {
			ps.n.Log.Info("took over a running child", "child", name, "pid", p.Status().PID)
		}
	}
}

// start starts a program that Adopt may not have been able to take over.
func (ps *Programs) start(ctx context.Context, p *supervisor.Process) error {
	if err := ps.host.Holds.start(ctx, p); err != nil {
		return err
	}
	if ctx.Err() == nil {
		ps.n.RecordCondition(api.Condition{Code: api.CodeProcessStart, Subject: p.Status().Name}, nil)
	}
	return nil
}

// Detach leaves everything running for the next daemon.
func (ps *Programs) Detach() error {
	if ps == nil {
		return nil
	}
	var errs []error
	for _, p := range ps.Children() {
		errs = append(errs, p.Detach())
	}
	return errors.Join(errs...)
}

// Stop stops PostgreSQL through Patroni, which hands the leadership to a replica that has
// everything, then HAProxy and PgBouncer. Before those, it waits until the others know
// that this node's gate is shut.
func (ps *Programs) Stop(ctx context.Context) error {
	if ps == nil {
		return nil
	}
	err := errors.Join(stopChild(ctx, ps.Patroni), ps.StopPostgres(ctx))
	ps.WaitShut(ctx)
	return errors.Join(err, ps.HAProxy.Stop(ctx), ps.stopPooler(ctx))
}

// WaitShut waits, after PostgreSQL has been stopped, until the others know that
// this node's gate is shut; without a quorum they learn it by waiting.
func (ps *Programs) WaitShut(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		if s := ps.host.Gate(); !s.Self || s.State == gate.Closed {
			return
		}
		node.Sleep(ctx, 20*time.Millisecond)
	}
}

// makeDataDirs creates the directories that the children write to.
func (ps *Programs) makeDataDirs() error {
	pg, ha := ps.host.Owners.Postgres, ps.host.Owners.HAProxy
	for _, d := range []struct {
		path     string
		mode     fs.FileMode
		uid, gid int
	}{
		{ps.n.Paths.PatroniDir(), 0o750, 0, int(pg.GID)},
		{ps.n.Paths.HAProxyDir(), 0o750, 0, int(ha.GID)},
		{ps.n.Paths.HAProxyRun(), 0o700, int(ha.UID), int(ha.GID)},
		{ps.n.Paths.PostgresSocket(), 0o750, int(pg.UID), int(pg.GID)},
		{ps.n.Paths.LogFiles().Postgres, 0o750, int(pg.UID), int(pg.GID)},
		{filepath.Join(ps.n.Paths.Lib, "postgres"), 0o711, 0, 0},
	} {
		if err := fsx.MakeDir(d.path, d.mode, d.uid, d.gid); err != nil {
			return err
		}
	}
	if ps.n.State.Adopted != "" {
		return nil
	}
	return fsx.MakeDir(filepath.Dir(ps.n.Config.Postgres.DataDir), 0o750, int(pg.UID), int(pg.GID))
}

// fileLimit is want, or the most that this process may set.
func fileLimit(want uint64) uint64 {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return 0 // leave it as it is
	}
	return min(want, l.Max)
}

// stopChild stops a process, also one that an earlier version has left running and this
// one has not replaced yet.
func stopChild(ctx context.Context, p *supervisor.Process) error {
	if err := p.Stop(ctx); err != nil {
		return err
	}
	return p.StopLeftover(ctx)
}

// replaceFile writes text to path if it differs and check accepts it; the
// group of user may read it. It says whether the file has changed.
func (ps *Programs) replaceFile(ctx context.Context, path string, text []byte, user *supervisor.User, check func(context.Context, string) error) (bool, error) {
	old, err := os.ReadFile(path)
	if err == nil && bytes.Equal(old, text) {
		return false, nil
	}
	draft := path + ".new"
	if err := fsx.WriteFile(draft, text, 0o640, 0, int(user.GID)); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := check(ctx, draft); err != nil {
		return false, fmt.Errorf("check %s: %w", draft, err)
	}
	if err := os.Rename(draft, path); err != nil {
		return false, fmt.Errorf("replace %s: %w", path, err)
	}
	return true, fsx.SyncDir(filepath.Dir(path))
}

// Reload has Patroni, PostgreSQL and HAProxy read their configuration again.
func (ps *Programs) Reload(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	err := ps.n.PatroniAt(ps.n.World(), ps.n.Config.Address, ps.n.Config.Ports.Patroni).Reload(ctx)
	err = errors.Join(err, ps.ReloadPostgres(ctx))
	if ps.HAProxy.Status().State == supervisor.Running {
		err = errors.Join(err, ps.ReloadHAProxy(ctx))
	}
	return err
}
