package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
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
	"pgha/internal/daemon/floating"
	"pgha/internal/daemon/gatekeeper"
	"pgha/internal/daemon/hostevents"
	"pgha/internal/daemon/notify"
	"pgha/internal/daemon/perimeter"
	"pgha/internal/daemon/secrets"
	"pgha/internal/daemon/server"
	"pgha/internal/daemon/updates"
	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
	"pgha/internal/host/floatip"
	"pgha/internal/host/metrics"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/node/selffence"
	"pgha/internal/node/warm"
	"pgha/internal/ops"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/dbimport"
	"pgha/internal/ops/major"
	"pgha/internal/ops/member"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/restore"
	"pgha/internal/ops/rolling"
	"pgha/internal/ops/settings"
	"pgha/internal/ops/switchover"
	"pgha/internal/ops/upgrade"
	"pgha/internal/pg/haproxy"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/systemd"
)

// Options configures a Daemon.
type Options struct {
	Paths config.Paths
	Log   *slog.Logger
	// Foreground is true when no service manager supervises the daemon. A signal then always stops the whole node.
	Foreground bool
	// Image is the state inherited across a re-exec ([upgrade.LoadImage]), or nil.
	Image *upgrade.Image
	// Bundle, if set, writes this node's part of a support report, without secrets.
	Bundle func(ctx context.Context, w io.Writer) error
	// Doctor, if set, runs diagnostics on request.
	Doctor Doctor
	// Page, if set, builds the handler of the web page.
	Page func(*Daemon) (http.Handler, error)
}

// Daemon runs one node.
type Daemon struct {
	*node.Node
	// Server authenticates callers of the API and the web page.
	Server            *server.Server
	opts              Options
	image             *upgrade.Image
	started           time.Time
	cancelRun         context.CancelCauseFunc
	owners            install.Owners
	permissionRepairs []string // file modes and owners that Open fixed

	// Components of every node.
	selfFence     *selffence.Monitor
	recovery      *recovery.Recovery
	firewall      *perimeter.Firewall
	members       *member.Manager
	secrets       *secrets.Manager
	settings      *settings.Manager
	upgrades      *upgrade.Manager
	updates       *updates.Manager
	backups       *backup.Manager
	restores      *restore.Manager
	majorUpgrades *major.Upgrader
	hostEvents    *hostevents.Manager
	notifier      *notify.Manager
	healthCache   healthCache
	runner        *ops.Runner
	heartbeat     *contact.Manager // nil if the binary's path is unknown, as in tests

	// Components of a data node, nil on a witness.
	keeper    *gatekeeper.Keeper // nil until Run
	watcher   *postgres.Watcher
	databases *databases.Manager
	warmer    *warm.Warmer
	floating  *floating.Manager
	programs  *programs.Manager
	holds     programs.Holds // on the managed processes

	// The etcd member.
	etcd               atomic.Pointer[embedded.Server] // changed by setEtcd
	etcdTrust          atomic.Pointer[[]byte]          // the CA certificates that it was started with
	etcdJobs           chan etcdJob                    // run while the member is stopped
	bootstrapped       atomic.Bool                     // current State.Bootstrapped; State itself is immutable
	hashChecked        atomic.Bool                     // compared with its peers since the host booted
	hashInconclusive   string                          // under mu: why the comparison is inconclusive
	hashMismatch       string                          // under mu: why the gate distrusts the member
	etcdRestartBlocker string                          // under mu: why its restart must wait

	// Reporting.
	reportCache  reportCache   // served to the other members
	recorder     eventRecorder // used only by the reconciler
	history      history
	examineCache examineCache
	metricsOnce  sync.Once
	metrics      *metrics.Registry
	metricsErr   error

	mu            sync.Mutex
	readFailures  int       // consecutive passes that could not read the cluster state
	lastReconcile time.Time // end of the last pass
	lastProgress  time.Time // the reconciler's last sign of life, for the watchdog
}

// newDaemon wires up a daemon from the node's configuration and state.
func newDaemon(opts Options, cfg config.File, state config.State) *Daemon {
	n := &Daemon{opts: opts, image: opts.Image, started: time.Now(), etcdJobs: make(chan etcdJob)}
	if n.image == nil {
		n.image = &upgrade.Image{}
	}
	n.Node = node.New(opts.Paths, cfg, state, opts.Log, node.Host{
		Report: n.report, OutOfService: func() *api.Status { return n.selfFence.OutOfService() }, Etcd: n.localEtcdStatus,
		Generation:  func() uint64 { return n.selfFence.Generation().Number },
		OnNotMember: func() { n.selfFence.RecheckMembership() },
	})
	n.Pacer.OnIdleChange = tuneRuntime
	n.Server = server.New(n.Node, opts.Log, opts.Bundle)
	if cfg.Role == cluster.RoleData {
		n.programs = programs.New(n.Node)
		n.floating = floating.New(n.Node, floating.Host{
			Gate: func() gate.Status { return n.keeper.Status() }, ResetSessions: func(a netip.Addr) { n.keeper.ResetSessions(a) },
			OutOfService: func() bool { return n.selfFence.OutOfService() != nil }, Stopped: n.holds.StartsBlocked,
			OpenSocket: n.programs.OpenPacketSocket, GateChanged: func() <-chan struct{} { return n.keeper.Gate.Changed() },
			OnTrial: n.image.OnTrial, OpenRawSocket: n.programs.OpenRawSocket,
			CountClients: func(ctx context.Context) (haproxy.ClientCounts, error) { return n.programs.Runtime.CountClients(ctx) },
			ListConnections: func(ctx context.Context, a netip.Addr) ([]floatip.Connection, error) {
				return n.keeper.ListConnections(ctx, a)
			},
		})
		n.warmer = warm.New(n.Node, func() bool { return n.watcher.Latest().Streaming })
	}
	n.selfFence = selffence.New(n.Node, n.selfFenceHost())
	n.recovery = recovery.New(n.Node, recovery.Host{
		SelfFence: n.selfFence, Etcd: n.etcd.Load, EtcdConfig: func() embedded.Config { return n.etcdConfig(nil) },
		WithoutEtcd: n.withEtcdStopped,
		Gate:        func() gate.Status { return n.keeper.Status() }, WALPosition: n.walPosition,
		SealLease:      func(ctx context.Context, d time.Duration) (func(), error) { return n.keeper.Gate.Seal(ctx, d) },
		RestartPatroni: func(reason string) { n.keeper.RestartPatroni(reason) },
		MissingSlots: func(ctx context.Context) ([]string, error) {
			stats, err := n.keeper.Stats.Stats(ctx)
			return databases.MissingSlots(n.World().View.Config, stats.Slots), err
		},
		StartFailure: func() string { return n.databases.NotRunningReason(api.PostgresReport{}) },
		ResolveUpgradeState: func(stored []byte, id string, chosen bool) ([]byte, error) {
			return n.majorUpgrades.Resume(stored, id, chosen)
		},
	})
	n.firewall = perimeter.New(n.Node, opts.Log, n.selfFence.FormerAddrs)
	n.secrets = secrets.New(n.Node, secrets.Host{
		Programs: n.programs, EtcdTrustMismatch: n.etcdTrustMismatch, FormerMembers: n.selfFence.ReadLostMembers,
	})
	n.members = member.New(n.Node, n.memberHost())
	n.settings = settings.New(n.Node, n.programs)
	n.upgrades = upgrade.New(n.Node, n.image, n.upgradeHost())
	n.backups = backup.New(n.Node, n.backupHost())
	n.updates = updates.New(n.Node, updates.Host{
		Foreground: opts.Foreground, Binary: n.image.Installed, Programs: n.programs, BackupRunning: n.backups.IsRunning,
	})
	n.restores = restore.New(n.Node, n.restoreHost())
	n.majorUpgrades = major.New(n.Node, n.majorHost())
	n.hostEvents = hostevents.New(n.Node)
	n.notifier = notify.New(n.Node, n.recentStatus)
	n.runner = ops.NewRunner(n.Node, n.recovery.SnapshotBefore, n.operations()...)
	return n
}

// Garbage collector targets. In an idle daemon most of the heap would be garbage; in a busy one, CPU time matters more than memory.
const idleGCPercent, busyGCPercent = 50, 150

var initialMaxProcs = runtime.GOMAXPROCS(0)

// tuneRuntime limits an idle process to a smaller heap and one CPU. With several CPUs, Go wakes another thread for each short
// task, which is a tenth of an idle daemon's CPU use.
func tuneRuntime(idle bool) {
	if !idle {
		runtime.GOMAXPROCS(initialMaxProcs)
		debug.SetGCPercent(busyGCPercent)
		return
	}
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(idleGCPercent)
	go debug.FreeOSMemory()
}

// Open reads and validates the node's files. It starts nothing, and only creates missing directories and fixes modes and owners
// ([install.CheckAccess]).
func Open(opts Options) (*Daemon, error) {
	state, cfg, err := config.LoadNode(opts.Paths)
	if err != nil {
		return nil, err
	}
	n := newDaemon(opts, cfg, state)
	if err := n.selfFence.Load(); err != nil {
		return nil, err
	}
	n.bootstrapped.Store(state.Bootstrapped)
	if n.owners, err = install.LookupOwners(cfg.Role); err != nil {
		return nil, err
	}
	n.PKI = install.PKIDir(n.Paths, n.owners)
	if n.permissionRepairs, err = install.CheckAccess(n.Paths, cfg.Role, n.PKI, n.owners); err != nil {
		return nil, err
	}
	for _, r := range cfg.Role.Roles() {
		if err := n.PKI.Verify(state.ClusterID, state.Node, r); err != nil {
			return nil, install.CertificateError(err)
		}
	}
	if err := config.MakeDirs(n.Paths); err != nil {
		return nil, err
	}
	certs, err := pki.NewReloader(n.PKI, cfg.Role.Own(), opts.Log)
	if err != nil {
		return nil, fmt.Errorf("load node certificate: %w", err)
	}
	n.SetCerts(certs)
	if cfg.Role == cluster.RoleData {
		if err := n.openDataNode(); err != nil {
			return nil, err
		}
	}
	if n.image.Installed != "" {
		if err := n.openHeartbeat(); err != nil {
			return nil, err
		}
	}
	n.registerTasks()
	if opts.Page != nil {
		if n.Server.Page, err = opts.Page(n); err != nil {
			return nil, fmt.Errorf("prepare the page: %w", err)
		}
	}
	return n, nil
}

// openDataNode prepares the components that only data nodes have.
func (n *Daemon) openDataNode() error {
	if n.Config.Postgres.DataDir == "" {
		return fmt.Errorf("%s: postgres.data_dir is missing: set it to this node's data directory (%s, unless it was adopted)",
			n.Paths.Config(), install.DefaultDataDir(n.Paths, n.Config.PGMajor()))
	}
	key, err := cluster.LoadSealingKey(n.Paths.SealingKey())
	if err != nil {
		return fmt.Errorf("load sealing key: %w", err)
	}
	n.EncryptionKey = &key
	if err := n.backups.Load(); err != nil {
		return err
	}
	n.watcher = postgres.New(postgres.Config{
		DataDir: n.Config.Postgres.DataDir, SocketDir: n.Paths.PostgresSocket(), Port: n.Config.Ports.Postgres, User: patroni.Superuser,
		NextDelay: func(p postgres.Probe) time.Duration { return n.keeper.NextProbeDelay(p) },
		Timeout:   time.Second, HangTimeout: 5 * time.Second,
		Now: func() time.Duration { return gate.SystemClock{}.Now().Mono }, Log: n.opts.Log,
	})
	err = n.programs.Prepare(programs.Host{
		Log: n.opts.Log, Owners: n.owners, Holds: &n.holds, Watcher: n.watcher, Gate: func() gate.Status { return n.keeper.Status() },
		Sessions: func(ctx context.Context, port uint16) (int, error) {
			return n.keeper.Kernel.CountSessions(ctx, kernel.PortFilter{Local: port})
		},
		Hooks: func() (programs.Hooks, error) { return gatekeeper.InstallHooks(n.Paths) }, Observe: n.observe,
		Voters: n.describeQuorumWait, ArchiveCommand: n.backups.ArchiveCommand,
		LostMembers: n.selfFence.LostMembers, EtcdAddr: n.etcdClientAddr(), Foreground: n.opts.Foreground, BinaryPath: n.image.Installed,
		SettingsParts: n.settingsParts(),
	})
	if err != nil {
		return err
	}
	n.databases = databases.New(n.Node, databases.Host{
		Watcher: n.watcher, OwnsGate: func() bool { return n.keeper.Status().Self }, PatroniConfig: n.programs.PatroniConfig,
		LostMembers: n.selfFence.LostMembers,
	})
	return nil
}

// component is a long-running task. If one fails, the daemon exits.
type component struct {
	name string
	run  func(context.Context) error
}

func (n *Daemon) components() []component {
	all := []component{
		{"serve local API", func(ctx context.Context) error { return n.Server.ServeLocal(ctx, n.endpoints()) }},
		{"serve API", func(ctx context.Context) error { return n.Server.ServeRemote(ctx, n.endpoints()) }},
		{"run etcd", n.runEtcd},
		{"watch etcd's CAs", n.etcdTrustLoop},
		{"reconcile", n.reconcileLoop},
		{"lead", n.etcdLeaderLoop},
		{"compare etcd's members", n.etcdHashCheckLoop},
		{"watch peers", n.Peers.Run},
		{"poll host events", n.hostEvents.Poll},
		{"respond to host events", n.respondToHostEvents},
		{"exchange generations", n.selfFence.RunExchange},
		{"stay out of service", n.selfFence.StopIfFenced},
		{"save snapshots", n.recovery.RunDailySnapshots},
		{"watch own membership", n.selfFence.WatchMembership},
		{"watch firewall", n.firewall.Watch},
		{"look after the firewall", n.firewall.Run},
		{"follow ufw", n.followUFW},
		{"keep events", n.RunEventWriter},
		{"check the new version", n.upgrades.RunTrial},
		{"renew the unit", n.upgrades.MaintainUnit},
		{"watch the installed program", n.upgrades.WatchInstalled},
		{"keep a history", n.sampleLoop},
	}
	if n.heartbeat != nil {
		all = append(all, component{"run heartbeats", n.heartbeat.Run})
	}
	if n.Config.Role == cluster.RoleData {
		all = append(all, n.dataNodeComponents()...)
	}
	return all
}

func (n *Daemon) dataNodeComponents() []component {
	return []component{
		{"keep CPU priority", n.maintainCPUPriority},
		{"route", n.keeper.RunRouter},
		{"send notifications", n.notifier.Run},
		{"end lost sessions", n.keeper.RunSessionReaper},
		{"return readers to a replica", n.keeper.RunReaderReturn},
		{"move the floating address", func(ctx context.Context) error { return n.floating.RunMover(ctx, n.runner) }},
		{"give pooled clients new defaults", n.programs.FollowRoleDefaults},
		{"release rows", n.databases.RunXminRelease},
		{"warm the page cache", n.warmer.Run},
		{"keep packages", n.programs.MarkPackagesManual},
		{"run rolling maintenance", func(ctx context.Context) error { return n.updates.Run(ctx, n.runner) }},
		{"watch the data directory", func(ctx context.Context) error {
			u := n.owners.Postgres
			return n.databases.WatchDataDir(ctx, pgdata.Reader{UID: u.UID, Groups: append([]uint32{u.GID}, u.Groups...)})
		}},
		{"check roles", n.databases.MaintainRoles},
		{"test clients' logins", n.databases.ProbeLogins},
		{"check replaced files",
			func(ctx context.Context) error {
				return n.databases.CheckReplacedFiles(ctx, n.programs.PendingRestarts)
			}},
		{"check what databases need", n.databases.MonitorDependencies},
		{"repair unlogged sequences", n.databases.RepairSequences},
		{"refresh table statistics", n.databases.RefreshStatistics},
		{"check imports", func(ctx context.Context) error {
			return dbimport.Monitor(ctx, n.Node, func() bool { return n.keeper.Status().Self })
		}},
		{"provide the passwords of imports", func(ctx context.Context) error {
			return dbimport.ProvidePasswords(ctx, n.Node, func() bool { return n.keeper.Status().Self })
		}},
		{"limit PostgreSQL's log", n.databases.LimitLog},
		{"manage temporary instances", n.restores.Run},
		{"report replication gaps after a restore", n.restores.ReportGaps},
		{"write heartbeats for backups", n.restores.RunHeartbeat},
		{"remove what restores have moved aside", n.restores.RunFormerDataCleanup},
		{"check that backups can be restored",
			func(ctx context.Context) error { return n.restores.RunCheckScheduler(ctx, n.runner) }},
		{"carry out switchovers", func(ctx context.Context) error {
			return switchover.RunScheduler(ctx, n.Node, n.runner, n.keeper.IsPrimary)
		}},
		{"copy the data to a former site", func(ctx context.Context) error {
			return rolling.RunRejoin(ctx, n.Node, n.runner, n.primaryTimeline)
		}},
		{"carry on a major upgrade", n.majorUpgrades.RunPhaseLoop},
		{"replace the CA in its last days",
			func(ctx context.Context) error { return n.secrets.RunAutoRotation(ctx, n.runner, n.keeper.IsPrimary) }},
		{"connect pgBackRest", n.backups.ServeChannel},
		{"keep free space for WAL",
			func(ctx context.Context) error { return n.backups.RunDiskGuard(ctx, n.keeper.IsPrimary) }},
		{"keep copies on both disks",
			func(ctx context.Context) error { return n.backups.RunCopyPlacement(ctx, n.keeper.IsPrimary) }},
		{"store the recovery bundle",
			func(ctx context.Context) error { return n.backups.RunBundleRefresh(ctx, n.keeper.IsPrimary) }},
		{"make backups", func(ctx context.Context) error { return n.backups.RunScheduler(ctx, n.runner, n.keeper.IsPrimary) }},
	}
}

// primaryTimeline returns 0 unless this node is the primary.
func (n *Daemon) primaryTimeline() int {
	if !n.keeper.IsPrimary() {
		return 0
	}
	return n.watcher.Latest().Timeline
}

// Run runs the node until ctx ends or etcd has a fatal error. The reason for stopping decides whether the child processes keep
// running: see stop.
func (n *Daemon) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	n.cancelRun = cancel
	unlock, err := config.LockDaemon(n.Paths)
	if err != nil {
		return err
	}
	defer unlock()
	if err := n.firewall.Open(ctx); err != nil {
		return err
	}
	n.loadSavedState()
	tuneRuntime(false)
	// Apply the firewall before opening any listener.
	n.firewall.Reconcile(ctx)
	if n.Config.Role == cluster.RoleData {
		n.keeper, err = gatekeeper.New(ctx, n.Node, gatekeeper.Host{
			Log: n.opts.Log, Owners: n.owners, Watcher: n.watcher, Programs: n.programs, Holds: &n.holds,
			BeforePromote: n.backups.RearchiveBeforePromotion, BeforeStop: n.backups.UnblockShutdown,
			WasReplica: n.image.Replica, DistrustReason: n.hashMismatch,
			EtcdVerified: n.hashChecked.Load, ConfigureHeartbeat: n.heartbeatConfigFunc(),
		})
		if err != nil {
			return err
		}
		n.keeper.Gate.SetSuperseded(n.selfFence.Following() != nil)
		defer n.keeper.Start(ctx)()
		defer n.floating.Start(ctx)()
		defer n.databases.Start(ctx)()
	}

	n.Event(api.EventRestart, n.Config.Name, api.ActorPgha, "pgha %s has started", api.Version)
	n.reportPermissionRepairs()
	// Adopt the previous daemon's children before any step that can block: Patroni must not be without etcd for long.
	n.programs.Adopt(ctx)
	// The unit is ready once the daemon can report its status. A missing quorum must not make systemd restart it.
	if err := systemd.NotifyReady(); err != nil {
		n.Log.Warn("cannot notify systemd", "err", err)
	}
	n.setWatchdogTimeout(systemd.WatchdogInterval()) // a re-exec may have changed it
	pingCtx, stopPing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopPing()
	go func() { _ = n.pingWatchdog(pingCtx) }() // continues during shutdown
	// The components outlive ctx until the switchover is done.
	componentCtx, stopComponents := context.WithCancel(context.WithoutCancel(ctx))
	defer stopComponents()
	group, runCtx := errgroup.WithContext(componentCtx)
	reason := systemd.Unknown
	group.Go(func() error {
		defer stopComponents()
		select {
		case <-runCtx.Done(): // a component failed
		case <-ctx.Done():
			if next := (*upgrade.Reexec)(nil); !errors.As(context.Cause(ctx), &next) {
				reason = n.stopReason()
				n.switchOverBeforeStop(runCtx, reason)
			}
		}
		return nil
	})
	for _, c := range n.components() {
		group.Go(func() error {
			if err := c.run(runCtx); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			return nil
		})
	}
	err = waitForComponents(ctx, runCtx, group)
	if next := (*upgrade.Reexec)(nil); errors.As(context.Cause(ctx), &next) {
		return n.stopForReexec(next)
	}
	if ctx.Err() != nil {
		err = nil // asked to stop
	}
	return errors.Join(err, n.stop(ctx.Err() != nil, reason))
}

// componentStopTimeout is how long the other components get to exit after one fails.
const componentStopTimeout = 10 * time.Second

// waitForComponents waits until all components have returned. A failure, such as a fatal etcd error, can block others forever;
// they are abandoned after a timeout.
func waitForComponents(ctx, runCtx context.Context, group *errgroup.Group) error {
	done := make(chan error, 1)
	go func() { done <- group.Wait() }()
	select {
	case err := <-done:
		return err
	case <-runCtx.Done():
	}
	if ctx.Err() != nil { // a requested stop: each component has its own timeouts
		return <-done
	}
	select {
	case err := <-done:
		return err
	case <-time.After(componentStopTimeout):
		return fmt.Errorf("%w (and other components did not stop)", context.Cause(runCtx))
	}
}

func (n *Daemon) reportPermissionRepairs() {
	for _, text := range n.permissionRepairs {
		n.Log.Warn("corrected file mode and owner", "found", text)
		n.Event(api.EventSecrets, n.Config.Name, api.ActorPgha, "%s: corrected", text)
	}
}

// loadSavedState reads the state that an earlier daemon left on disk.
func (n *Daemon) loadSavedState() {
	n.LoadMemberCache()
	n.Problem(api.CodeStateCache, n.LoadKnownState())
	n.loadHashMismatch()
}

// stop shuts the node down in dependency order. Patroni stops first: if the switchover before the stop failed, it needs etcd to
// release the leader key.
func (n *Daemon) stop(requested bool, reason systemd.StopReason) error {
	var err error
	if !requested || reason == systemd.RestartUnit {
		n.Event(api.EventRestart, n.Config.Name, api.ActorPgha,
			"pgha stops and leaves Patroni, PostgreSQL and HAProxy running for the next daemon")
		err = errors.Join(n.keeper.ExtendLeaseForRestart(), n.programs.Detach(), n.heartbeat.Detach())
	} else {
		if err := systemd.NotifyStopping(); err != nil {
			n.Log.Warn("cannot notify systemd", "err", err)
		}
		n.Event(api.EventRestart, n.Config.Name, api.ActorPgha, "the node stops, PostgreSQL with it: %s", reason)
		n.holds.BlockStarts()
		ctx, cancel := context.WithTimeout(context.Background(), stopProcessesTimeout)
		defer cancel()
		err = errors.Join(n.programs.Stop(ctx), n.heartbeat.Stop(ctx))
	}
	err = errors.Join(err, n.FlushEvents())
	if s := n.etcd.Load(); s != nil {
		n.setEtcd(nil)
		s.Stop()
	}
	n.Log.Info("stopped")
	return err
}

// pingWatchdog pings systemd's watchdog as long as the reconciler makes progress.
func (n *Daemon) pingWatchdog(ctx context.Context) error {
	interval := systemd.WatchdogInterval() / 3
	if interval <= 0 {
		return nil
	}
	t := time.NewTicker(interval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		n.mu.Lock()
		stuck := time.Since(n.lastProgress) > reconcileStallTimeout
		n.mu.Unlock()
		if stuck {
			n.Log.Error("the reconciler is stuck; systemd will restart pgha, while Patroni and HAProxy keep running")
			continue
		}
		if err := systemd.NotifyWatchdog(); err != nil {
			n.Log.Warn("cannot ping the watchdog", "err", err)
		}
	}
}
