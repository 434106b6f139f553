package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/pgdata"
	"pgha/internal/daemon/contact"
	"pgha/internal/daemon/databases"
	"pgha/internal/daemon/gatekeeper"
	"pgha/internal/daemon/perimeter"
	"pgha/internal/daemon/secrets"
	"pgha/internal/daemon/server"
	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
	"pgha/internal/host/metrics"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/major"
	"pgha/internal/ops/member"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/restore"
	"pgha/internal/ops/settings"
	"pgha/internal/ops/switchover"
	"pgha/internal/ops/upgrade"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/systemd"
)

// Options start a Daemon.
type Options struct {
	Paths config.Paths
	Log   *slog.Logger
	// Foreground is true when no service manager keeps the daemon: a signal
	// then always means that the whole node stops.
	Foreground bool
	// Image is what this process was handed ([upgrade.Begin]); nil for nothing.
	Image *upgrade.Image
	// Bundle writes what this node has to say in a report, without secrets; nil: it
	// has none.
	Bundle func(ctx context.Context, w io.Writer) error
	// Doctor looks at this node for those who ask; nil: nobody does.
	Doctor Doctor
	// Page makes what the node serves to browsers; nil for nothing.
	Page func(*Daemon) (http.Handler, error)
}

// Daemon runs one node.
type Daemon struct {
	*node.Node
	// Server tells who asks, also to the page.
	Server  *server.Server
	opts    Options
	image   *upgrade.Image
	started time.Time
	end     context.CancelCauseFunc // ends Run
	owners  install.Owners
	mended  []string // what Open has set right of modes and owners

	// The parts of every node.
	standing *selffence.Standing
	recovery *recovery.Recovery
	firewall *perimeter.Firewall
	members  *member.Members
	secrets  *secrets.Secrets
	settings *settings.Settings
	upgrades *upgrade.Upgrades
	backups  *backup.Manager
	restores *restore.Manager
	majors   *major.Upgrader
	runner   *ops.Runner      // of the operations that this daemon runs
	contact  *contact.Contact // nil where the program is not known, as in tests

	// Those of a data node, nil on a witness.
	keeper    *gatekeeper.Keeper // nil until Run
	watcher   *postgres.Watcher
	databases *databases.Databases
	programs  *programs.Programs
	holds     programs.Holds // of programs

	// The etcd member.
	etcd      atomic.Pointer[embedded.Server] // changed by setEtcd
	etcdTrust atomic.Pointer[[]byte]          // the CA certificates that it was started with
	etcdJobs  chan etcdJob                    // to be done while none runs
	founded   atomic.Bool                     // State.Founded as it is now; State itself never changes
	compared  atomic.Bool                     // it has been compared with the others since the host's boot
	unsure    string                          // under mu: why that has shown nothing yet
	differs   string                          // under mu: why the gate does not heed it
	turnWaits string                          // under mu: what a restart of it waits for

	// What this node tells of itself.
	recent      recentReport // what the other members were told
	told        chronicler   // used by the reconciler alone
	history     history
	examined    examiner
	metricsOnce sync.Once
	metrics     *metrics.Registry
	metricsErr  error

	mu       sync.Mutex
	unread   int       // rounds in a row in which the state could not be read
	lastTick time.Time // when the reconciler last finished a round
	alive    time.Time // when it last did, or was known to be busy: by this the watchdog goes
}

// newDaemon makes the daemon of a node by what is on its disk.
func newDaemon(opts Options, cfg config.File, state config.State) *Daemon {
	n := &Daemon{opts: opts, image: opts.Image, started: time.Now(), etcdJobs: make(chan etcdJob)}
	if n.image == nil {
		n.image = &upgrade.Image{}
	}
	n.Node = node.New(opts.Paths, cfg, state, opts.Log, node.Host{
		Report: n.report, OutOfService: func() *api.Status { return n.standing.OutOfService() }, Etcd: n.askEtcd,
		Generation: func() uint64 { return n.standing.Generation().Number },
		Stranger:   func() { n.standing.Doubt() },
	})
	n.Pace.Changed = economize
	n.Server = server.New(n.Node, opts.Log, opts.Bundle)
	if cfg.Role == cluster.RoleData {
		n.programs = programs.New(n.Node)
	}
	n.standing = selffence.New(n.Node, n.standingHost())
	n.recovery = recovery.New(n.Node, recovery.Host{
		Standing: n.standing, Etcd: n.etcd.Load, EtcdConfig: func() embedded.Config { return n.etcdConfig(nil) }, WithoutEtcd: n.withoutEtcd,
		Gate: func() gate.Status { return n.keeper.Status() }, Position: n.position,
		StartFailure: func() string { return n.databases.WhyNotRunning(api.PostgresReport{}) },
		Database: func(course []byte, id string, chosen bool) ([]byte, error) {
			return n.majors.Resume(course, id, chosen)
		},
	})
	n.firewall = perimeter.New(n.Node, opts.Log, n.standing.FormerAddrs)
	n.secrets = secrets.New(n.Node, secrets.Host{
		Programs: n.programs, EtcdTrustDiffers: n.etcdTrustDiffers, Former: n.standing.ReadLeftBehind,
	})
	n.members = member.New(n.Node, n.memberHost())
	n.settings = settings.New(n.Node, n.programs)
	n.upgrades = upgrade.New(n.Node, n.image, n.upgradeHost())
	n.backups = backup.New(n.Node, n.backupHost())
	n.restores = restore.New(n.Node, n.restoreHost())
	n.majors = major.New(n.Node, n.majorHost())
	n.runner = ops.NewRunner(n.Node, n.recovery.SaveBefore, n.operations()...)
	return n
}

// By how many percent the daemon's memory grows before it is collected. While all is quiet,
// most of it would be room for garbage; while something happens, time counts for more.
const quietGrowth, busyGrowth = 50, 150

// processors are those that this process was given at its start, as by GOMAXPROCS.
var processors = runtime.GOMAXPROCS(0)

// economize has this process take little while all is quiet: less memory, and one of the
// host's processors. With several, Go wakes a thread on another one for each moment's work:
// a tenth of all that an idle node's daemon takes.
func economize(quiet bool) {
	if !quiet {
		runtime.GOMAXPROCS(processors)
		debug.SetGCPercent(busyGrowth)
		return
	}
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(quietGrowth)
	go debug.FreeOSMemory()
}

// Open reads and checks what is on disk. It changes nothing but missing
// directories, and modes and owners as [install.CheckAccess] says, and starts nothing.
func Open(opts Options) (*Daemon, error) {
	state, cfg, err := config.LoadNode(opts.Paths)
	if err != nil {
		return nil, err
	}
	n := newDaemon(opts, cfg, state)
	if err := n.standing.Load(); err != nil {
		return nil, err
	}
	n.founded.Store(state.Founded)
	if n.owners, err = install.LookupOwners(cfg.Role); err != nil {
		return nil, err
	}
	n.PKI = install.PKIDir(n.Paths, n.owners)
	if n.mended, err = install.CheckAccess(n.Paths, cfg.Role, n.PKI, n.owners); err != nil {
		return nil, err
	}
	for _, r := range cfg.Role.Roles() {
		if err := n.PKI.Verify(state.ClusterID, state.Node, r); err != nil {
			return nil, install.WrongCertificates(err)
		}
	}
	if err := config.MakeDirs(n.Paths); err != nil {
		return nil, err
	}
	certs, err := pki.NewReloader(n.PKI, cfg.Role.Own(), opts.Log)
	if err != nil {
		return nil, fmt.Errorf("load node certificate: %w", err)
	}
	n.Identify(certs)
	if cfg.Role == cluster.RoleData {
		if err := n.openData(); err != nil {
			return nil, err
		}
	}
	if n.image.Installed != "" {
		if err := n.openContact(); err != nil {
			return nil, err
		}
	}
	n.serveTasks()
	if opts.Page != nil {
		if n.Server.Page, err = opts.Page(n); err != nil {
			return nil, fmt.Errorf("prepare the page: %w", err)
		}
	}
	return n, nil
}

// openData prepares what only data nodes have.
func (n *Daemon) openData() error {
	if n.Config.Postgres.DataDir == "" {
		return fmt.Errorf("%s: postgres.data_dir is missing: put back the directory of this node's data (%s, unless it was adopted)",
			n.Paths.Config(), install.DefaultDataDir(n.Paths, n.Config.PGMajor()))
	}
	key, err := cluster.LoadSealingKey(n.Paths.SealingKey())
	if err != nil {
		return fmt.Errorf("load sealing key: %w", err)
	}
	n.Sealing = &key
	if err := n.backups.Load(); err != nil {
		return err
	}
	n.watcher = postgres.New(postgres.Config{
		DataDir: n.Config.Postgres.DataDir, SocketDir: n.Paths.PostgresSocket(), Port: n.Config.Ports.Postgres, User: patroni.Superuser,
		Pause: func(p postgres.Probe) time.Duration { return n.keeper.Pause(p) }, Timeout: time.Second, HungAfter: 5 * time.Second,
		Now: func() time.Duration { return gate.SystemClock{}.Now().Mono }, Log: n.opts.Log,
	})
	err = n.programs.Prepare(programs.Host{
		Log: n.opts.Log, Owners: n.owners, Holds: &n.holds, Watcher: n.watcher, Gate: func() gate.Status { return n.keeper.Status() },
		Sessions: func(ctx context.Context, port uint16) (int, error) {
			return n.keeper.Kernel.Count(ctx, kernel.Ends{Local: port})
		},
		Hooks: func() (programs.Hooks, error) { return gatekeeper.Hooks(n.Paths) }, Observe: n.observe, Voters: n.votersNeeded, Archive: n.backups.ArchiveCommand,
		Lost: n.standing.LeftBehind, EtcdAddr: n.etcdAddr(), Foreground: n.opts.Foreground, Installed: n.image.Installed,
		SettingsParts: n.settingsParts(),
	})
	if err != nil {
		return err
	}
	n.databases = databases.New(n.Node, databases.Host{
		Watcher: n.watcher, Owns: func() bool { return n.keeper.Status().Self }, Patroni: n.programs.PatroniConfig,
		Lost: n.standing.LeftBehind,
	})
	return nil
}

// part is something that the daemon does all the time; when one fails, it ends.
type part struct {
	name string
	run  func(context.Context) error
}

func (n *Daemon) parts() []part {
	parts := []part{
		{"serve local API", func(ctx context.Context) error { return n.Server.ServeLocal(ctx, n.endpoints()) }},
		{"serve API", func(ctx context.Context) error { return n.Server.ServeRemote(ctx, n.endpoints()) }},
		{"run etcd", n.runEtcd},
		{"watch etcd's CAs", n.etcdTrustLoop},
		{"reconcile", n.reconcileLoop},
		{"lead", n.leadLoop},
		{"compare etcd's members", n.alikeLoop},
		{"watch peers", n.Peers.Loop},
		{"meet the others", n.standing.Meet},
		{"stay out of service", n.standing.EndService},
		{"save snapshots", n.recovery.KeepSnapshots},
		{"watch own membership", n.standing.Watch},
		{"watch firewall", n.firewall.Watch},
		{"look after the firewall", n.firewall.Run},
		{"keep events", n.KeepEvents},
		{"prove this version", n.upgrades.Prove},
		{"renew the unit", n.upgrades.RenewUnit},
		{"watch the installed program", n.upgrades.WatchInstalled},
		{"keep a history", n.sampleLoop},
	}
	if n.contact != nil {
		parts = append(parts, part{"stay in contact", n.contact.Run})
	}
	if n.Config.Role == cluster.RoleData {
		parts = append(parts,
			part{"keep CPU priority", n.keepPriority},
			part{"route", n.keeper.Route},
			part{"end lost sessions", n.keeper.EndLost},
			part{"release rows", n.databases.ReleaseRows},
			part{"keep packages", n.programs.KeepPackages},
			part{"watch the data directory", func(ctx context.Context) error {
				u := n.owners.Postgres
				return n.databases.WatchDataDir(ctx, pgdata.Reader{UID: u.UID, Groups: append([]uint32{u.GID}, u.Groups...)})
			}},
			part{"check roles", n.databases.KeepRoles},
			part{"check what databases need", n.databases.SeekNeeds},
			part{"repair unlogged sequences", n.databases.RepairSequences},
			part{"limit PostgreSQL's log", n.databases.LimitLog},
			part{"look after scratch servers", n.restores.Run},
			part{"report replication gaps after a restore", n.restores.ReportGaps},
			part{"write heartbeats for backups", n.restores.RunHeartbeat},
			part{"remove what restores have moved aside", n.restores.RunFormerDataCleanup},
			part{"check that backups can be restored", func(ctx context.Context) error { return n.restores.RunCheckScheduler(ctx, n.runner) }},
			part{"carry out switchovers", func(ctx context.Context) error {
				return switchover.CarryOut(ctx, n.Node, n.runner, n.keeper.IsPrimary)
			}},
			part{"carry on a major upgrade", n.majors.RunPhaseLoop},
			part{"replace the CA in its last days", func(ctx context.Context) error { return n.secrets.KeepCA(ctx, n.runner, n.keeper.IsPrimary) }},
			part{"connect pgBackRest", n.backups.ServeChannel},
			part{"keep room for WAL", func(ctx context.Context) error { return n.backups.RunDiskGuard(ctx, n.keeper.IsPrimary) }},
			part{"keep copies on both disks", func(ctx context.Context) error { return n.backups.RunCopyPlacement(ctx, n.keeper.IsPrimary) }},
			part{"store the recovery bundle", func(ctx context.Context) error { return n.backups.RunBundleRefresh(ctx, n.keeper.IsPrimary) }},
			part{"make backups", func(ctx context.Context) error { return n.backups.RunScheduler(ctx, n.runner, n.keeper.IsPrimary) }},
		)
	}
	return parts
}

// Run runs the node until ctx ends, or etcd dies of a fatal error. How it
// leaves the children is decided by why it stops: see stop.
func (n *Daemon) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	n.end = cancel
	unlock, err := config.LockDaemon(n.Paths)
	if err != nil {
		return err
	}
	defer unlock()
	if err := n.firewall.Open(ctx); err != nil {
		return err
	}
	n.recall()
	economize(false)
	// The firewall stands before anything listens.
	n.firewall.Follow(ctx)
	if n.Config.Role == cluster.RoleData {
		n.keeper, err = gatekeeper.New(ctx, n.Node, gatekeeper.Host{
			Log: n.opts.Log, Owners: n.owners, Watcher: n.watcher, Programs: n.programs, Holds: &n.holds,
			Succeed: n.backups.RearchiveBeforePromotion, LetStop: n.backups.UnblockShutdown,
			Replica: n.image.Replica, Distrust: n.differs, Compared: n.compared.Load, Heart: n.heartOrders(),
		})
		if err != nil {
			return err
		}
		defer n.keeper.Start(ctx)()
		defer n.databases.Start(ctx)()
	}

	n.Event(api.EventRestart, n.Config.Name, api.ActorPgha, "pgha %s has started", api.Version)
	n.tellMended()
	// Whatever a dead daemon has left running is taken over before anything
	// that can wait: Patroni must not miss its etcd for long.
	n.programs.Adopt(ctx)
	// The unit has started once the daemon can be asked what it waits for; a
	// cluster that lacks its quorum must not make systemd restart it.
	if err := systemd.NotifyReady(); err != nil {
		n.Log.Warn("cannot tell systemd", "err", err)
	}
	n.notifyWatchdog(systemd.WatchdogInterval()) // an image before may have changed it
	ping, endPing := context.WithCancel(context.WithoutCancel(ctx))
	defer endPing()
	go func() { _ = n.pingWatchdog(ping) }() // also while the node stops; it ends with ping alone
	// What runs goes on after ctx until the leadership has been handed over.
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	run, runCtx := errgroup.WithContext(life)
	why := systemd.Unknown
	run.Go(func() error {
		defer end()
		select {
		case <-runCtx.Done(): // a part has failed
		case <-ctx.Done():
			if next := (*upgrade.Reexec)(nil); !errors.As(context.Cause(ctx), &next) {
				why = n.whyStopping()
				n.beforeStop(runCtx, why)
			}
		}
		return nil
	})
	for _, p := range n.parts() {
		run.Go(func() error {
			if err := p.run(runCtx); err != nil {
				return fmt.Errorf("%s: %w", p.name, err)
			}
			return nil
		})
	}
	err = waitParts(ctx, runCtx, run)
	if next := (*upgrade.Reexec)(nil); errors.As(context.Cause(ctx), &next) {
		return n.giveWay(next)
	}
	if ctx.Err() != nil {
		err = nil // asked to stop
	}
	return errors.Join(err, n.stop(ctx.Err() != nil, why))
}

// partsEnd is how long the other parts have to end when one has failed.
const partsEnd = 10 * time.Second

// waitParts returns when all parts have ended. One that has failed may leave others in calls
// that never return, as after a fatal error in etcd: those are left behind.
func waitParts(ctx, runCtx context.Context, run *errgroup.Group) error {
	ended := make(chan error, 1)
	go func() { ended <- run.Wait() }()
	select {
	case err := <-ended:
		return err
	case <-runCtx.Done():
	}
	if ctx.Err() != nil { // asked to end, and each has its own limits
		return <-ended
	}
	select {
	case err := <-ended:
		return err
	case <-time.After(partsEnd):
		return fmt.Errorf("%w (and other parts do not end)", context.Cause(runCtx))
	}
}

// tellMended tells what Open has set right.
func (n *Daemon) tellMended() {
	for _, text := range n.mended {
		n.Log.Warn("set mode and owner right", "found", text)
		n.Event(api.EventSecrets, n.Config.Name, api.ActorPgha, "%s: set right", text)
	}
}

// recall reads what an earlier daemon has left on disk.
func (n *Daemon) recall() {
	n.LoadRoster()
	n.Problem(api.CodeStateCache, n.LoadKnown())
	n.loadDiffering()
}

// stop ends the node's parts in the order in which they need each other. Patroni
// goes first: where beforeStop could not hand the leadership over, it lets go of
// it through etcd.
func (n *Daemon) stop(asked bool, why systemd.StopReason) error {
	var err error
	if !asked || why == systemd.RestartUnit {
		n.Event(api.EventRestart, n.Config.Name, api.ActorPgha, "pgha stops and leaves Patroni, PostgreSQL and HAProxy running for the next daemon")
		err = errors.Join(n.keeper.PromiseRestart(), n.programs.Detach(), n.contact.Detach())
	} else {
		if err := systemd.NotifyStopping(); err != nil {
			n.Log.Warn("cannot tell systemd", "err", err)
		}
		n.Event(api.EventRestart, n.Config.Name, api.ActorPgha, "the node stops, PostgreSQL with it: %s", why)
		n.holds.End()
		ctx, cancel := context.WithTimeout(context.Background(), stopPrograms)
		defer cancel()
		err = errors.Join(n.programs.Stop(ctx), n.contact.Stop(ctx))
	}
	err = errors.Join(err, n.SaveEvents())
	if s := n.etcd.Load(); s != nil {
		n.setEtcd(nil)
		s.Stop()
	}
	n.Log.Info("stopped")
	return err
}

// pingWatchdog tells systemd that the daemon lives, as long as the reconciler
// does its rounds.
func (n *Daemon) pingWatchdog(ctx context.Context) error {
	every := systemd.WatchdogInterval() / 3
	if every <= 0 {
		return nil
	}
	t := time.NewTicker(every)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		n.mu.Lock()
		stuck := time.Since(n.alive) > reconcileStuck
		n.mu.Unlock()
		if stuck {
			n.Log.Error("the reconciler is stuck; systemd will restart pgha, Patroni and HAProxy go on")
			continue
		}
		if err := systemd.NotifyWatchdog(); err != nil {
			n.Log.Warn("cannot ping the watchdog", "err", err)
		}
	}
}
