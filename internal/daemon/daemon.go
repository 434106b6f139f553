package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/schedule"
	"pgha/internal/daemon/contact"
	"pgha/internal/daemon/databases"
	"pgha/internal/daemon/etcd"
	"pgha/internal/daemon/floating"
	"pgha/internal/daemon/gatekeeper"
	"pgha/internal/daemon/hostevents"
	"pgha/internal/daemon/notify"
	"pgha/internal/daemon/perimeter"
	"pgha/internal/daemon/secrets"
	"pgha/internal/daemon/server"
	"pgha/internal/daemon/telemetry"
	"pgha/internal/daemon/updates"
	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
	"pgha/internal/host/floatip"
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
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/major"
	"pgha/internal/ops/member"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/restore"
	"pgha/internal/ops/settings"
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

	features  []ops.Feature       // nil until assemble
	scheduler *schedule.Scheduler // nil until assemble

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
	examineCache  examineCache
	etcd          *etcd.Local
	telemetry     *telemetry.Telemetry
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

	mu            sync.Mutex
	readFailures  int       // consecutive passes that could not read the cluster state
	lastReconcile time.Time // end of the last pass
	lastProgress  time.Time // the reconciler's last sign of life, for the watchdog
}

// newDaemon wires up a daemon from the node's configuration and state.
func newDaemon(opts Options, cfg config.File, state config.State) *Daemon {
	d := &Daemon{opts: opts, image: opts.Image, started: time.Now()}
	if d.image == nil {
		d.image = &upgrade.Image{}
	}
	d.Node = node.New(opts.Paths, cfg, state, opts.Log, node.Host{
		Report:      func(ctx context.Context) api.Report { return d.telemetry.BuildReport(ctx) },
		Status:      func(ctx context.Context) api.Status { return d.telemetry.ClusterStatus(ctx) },
		Etcd:        func(ctx context.Context) (api.EtcdStatus, error) { return d.etcd.MemberStatus(ctx) },
		Generation:  func() uint64 { return d.selfFence.Generation().Number },
		OnNotMember: func() { d.selfFence.RecheckMembership() },
	})
	d.telemetry = telemetry.New(d.Node)
	d.Pacer.OnIdleChange = tuneRuntime
	d.Server = server.New(d.Node, opts.Log, opts.Bundle)
	if cfg.Role == cluster.RoleData {
		d.programs = programs.New(d.Node)
		d.floating = floating.New(d.Node, floating.Host{
			Gate: func() gate.Status { return d.keeper.Status() }, ResetSessions: func(a netip.Addr) { d.keeper.ResetSessions(a) },
			OutOfService: func() bool { return d.selfFence.OutOfService() != nil }, Stopped: d.holds.StartsBlocked,
			OpenSocket: d.programs.OpenPacketSocket, GateChanged: func() <-chan struct{} { return d.keeper.Gate.Changed() },
			OnTrial: d.image.OnTrial, OpenRawSocket: d.programs.OpenRawSocket,
			CountClients: func(ctx context.Context) (haproxy.ClientCounts, error) {
				counts, err := d.programs.Runtime.CountClients(ctx)
				counts.Total += d.keeper.CountTranslated(ctx)
				return counts, err
			},
			ListConnections: func(ctx context.Context, a netip.Addr) ([]floatip.Connection, error) {
				return d.keeper.ListConnections(ctx, a)
			},
		})
		d.warmer = warm.New(d.Node, func() bool { return d.watcher.Latest().Streaming })
	}
	d.selfFence = selffence.New(d.Node, d.selfFenceHost())
	d.hostEvents = hostevents.New(d.Node)
	d.etcd = etcd.New(d.Node, etcd.Host{
		Log: opts.Log, Started: d.started, SelfFence: d.selfFence, Keeper: func() *gatekeeper.Keeper { return d.keeper },
		Follow:              func(ctx context.Context, g selffence.Generation) error { return d.recovery.Follow(ctx, g) },
		BootstrapFromBundle: func(ctx context.Context) error { return d.recovery.BootstrapFromBundle(ctx) },
		UnlessEvicting:      func(f func() error) error { return d.members.UnlessEvicting(f) },
		NextInterrupted:     d.hostEvents.NextInterrupted, OnStatus: d.telemetry.RecordClusterChanges,
	})
	d.recovery = recovery.New(d.Node, recovery.Host{
		SelfFence: d.selfFence, Etcd: d.etcd.Server, EtcdConfig: func() embedded.Config { return d.etcd.ServerConfig(nil) },
		WithoutEtcd: d.etcd.WhileStopped,
		Gate:        func() gate.Status { return d.keeper.Status() }, WALPosition: d.walPosition,
		SealLease:      func(ctx context.Context, t time.Duration) (func(), error) { return d.keeper.Gate.Seal(ctx, t) },
		RestartPatroni: func(reason string) { d.keeper.RestartPatroni(reason) },
		MissingSlots: func(ctx context.Context) ([]string, error) {
			stats, err := d.keeper.Stats.Stats(ctx)
			return databases.MissingSlots(d.World().View.Config, stats.Slots), err
		},
		StartFailure: func() string { return d.databases.NotRunningReason(api.PostgresReport{}) },
		ResolveUpgradeState: func(stored []byte, id string, chosen bool) ([]byte, error) {
			return d.majorUpgrades.Resume(stored, id, chosen)
		},
	})
	d.firewall = perimeter.New(d.Node, opts.Log, d.selfFence.FormerAddrs)
	d.secrets = secrets.New(d.Node, secrets.Host{
		Programs: d.programs, EtcdTrustMismatch: d.etcd.TrustMismatch, FormerMembers: d.selfFence.ReadLostMembers,
	})
	d.members = member.New(d.Node, d.memberHost())
	d.settings = settings.New(d.Node, d.programs)
	d.upgrades = upgrade.New(d.Node, d.image, d.upgradeHost())
	d.backups = backup.New(d.Node, d.backupHost())
	d.updates = updates.New(d.Node, updates.Host{
		Foreground: opts.Foreground, Binary: d.image.Installed, Programs: d.programs, BackupRunning: d.backups.IsRunning,
	})
	d.restores = restore.New(d.Node, d.restoreHost())
	d.majorUpgrades = major.New(d.Node, d.majorHost())
	d.notifier = notify.New(d.Node, d.telemetry.RecentStatus)
	d.runner = ops.NewRunner(d.Node, d.recovery.SnapshotBefore)
	return d
}

// Open reads and validates the node's files. It starts nothing, and only creates missing directories and fixes modes and owners
// ([install.CheckAccess]).
func Open(opts Options) (*Daemon, error) {
	state, cfg, err := config.LoadNode(opts.Paths)
	if err != nil {
		return nil, err
	}
	d := newDaemon(opts, cfg, state)
	if err := d.selfFence.Load(); err != nil {
		return nil, err
	}
	d.owners, err = install.LookupOwners(cfg.Role)
	if err != nil {
		return nil, err
	}
	d.PKI = install.PKIDir(d.Paths, d.owners)
	d.permissionRepairs, err = install.CheckAccess(d.Paths, cfg.Role, d.PKI, d.owners)
	if err != nil {
		return nil, err
	}
	for _, r := range cfg.Role.Roles() {
		if err := d.PKI.Verify(state.ClusterID, state.Node, r); err != nil {
			return nil, install.CertificateError(err)
		}
	}
	if err := config.MakeDirs(d.Paths); err != nil {
		return nil, err
	}
	certs, err := pki.NewReloader(d.PKI, cfg.Role.Own(), opts.Log)
	if err != nil {
		return nil, fmt.Errorf("load node certificate: %w", err)
	}
	d.SetCerts(certs)
	if cfg.Role == cluster.RoleData {
		if err := d.openDataNode(); err != nil {
			return nil, err
		}
	}
	if d.image.Installed != "" {
		if err := d.openHeartbeat(); err != nil {
			return nil, err
		}
	}
	if opts.Page != nil {
		d.Server.Page, err = opts.Page(d)
		if err != nil {
			return nil, fmt.Errorf("prepare the page: %w", err)
		}
	}
	return d, nil
}

// openDataNode prepares the components that only data nodes have.
func (d *Daemon) openDataNode() error {
	if d.Config.Postgres.DataDir == "" {
		return fmt.Errorf("%s: postgres.data_dir is missing: set it to this node's data directory (%s, unless it was adopted)",
			d.Paths.Config(), install.DefaultDataDir(d.Paths, d.Config.PGMajor()))
	}
	key, err := cluster.LoadSealingKey(d.Paths.SealingKey())
	if err != nil {
		return fmt.Errorf("load sealing key: %w", err)
	}
	d.EncryptionKey = &key
	if err := d.backups.Load(); err != nil {
		return err
	}
	d.watcher = postgres.New(postgres.Config{
		DataDir: d.Config.Postgres.DataDir, SocketDir: d.Paths.PostgresSocket(), Port: d.Config.Ports.Postgres, User: patroni.Superuser,
		NextDelay: func(p postgres.Probe) time.Duration { return d.keeper.NextProbeDelay(p) },
		Timeout:   time.Second, HangTimeout: 5 * time.Second,
		Now: func() time.Duration { return gate.SystemClock{}.Now().Mono }, Log: d.opts.Log,
	})
	err = d.programs.Prepare(programs.Host{
		Log: d.opts.Log, Owners: d.owners, Holds: &d.holds, Watcher: d.watcher, Gate: func() gate.Status { return d.keeper.Status() },
		Sessions: func(ctx context.Context, port uint16) (int, error) {
			return d.keeper.Kernel.CountSessions(ctx, kernel.PortFilter{Local: port})
		},
		Hooks: func() (programs.Hooks, error) { return gatekeeper.InstallHooks(d.Paths) }, Observe: d.observe,
		Voters: d.etcd.DescribeQuorumWait, ArchiveCommand: d.backups.ArchiveCommand,
		LostMembers: d.selfFence.LostMembers, EtcdAddr: d.etcd.ClientAddr(), Foreground: d.opts.Foreground, BinaryPath: d.image.Installed,
		SettingsParts: d.settingsParts(),
	})
	if err != nil {
		return err
	}
	d.databases = databases.New(d.Node, databases.Host{
		Watcher: d.watcher, OwnsGate: func() bool { return d.keeper.Status().Self }, PatroniConfig: d.programs.PatroniConfig,
		LostMembers: d.selfFence.LostMembers,
	})
	return nil
}

// Run runs the node until ctx ends or etcd has a fatal error. The reason for stopping decides whether the child processes keep
// running: see stop.
func (d *Daemon) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	d.cancelRun = cancel
	unlock, err := config.LockDaemon(d.Paths)
	if err != nil {
		return err
	}
	defer unlock()
	if err := d.firewall.Open(ctx); err != nil {
		return err
	}
	d.loadSavedState()
	tuneRuntime(false)
	// Apply the firewall before opening any listener.
	d.firewall.Reconcile(ctx)
	if d.Config.Role == cluster.RoleData {
		d.keeper, err = gatekeeper.New(ctx, d.Node, gatekeeper.Host{
			Log: d.opts.Log, Owners: d.owners, Watcher: d.watcher, Programs: d.programs, Holds: &d.holds,
			BeforePromote: d.backups.RearchiveBeforePromotion, BeforeStop: d.backups.UnblockShutdown,
			WasReplica: d.image.Replica, DistrustReason: d.etcd.DistrustReason(),
			EtcdVerified: d.etcd.IsVerified, ConfigureHeartbeat: d.heartbeatConfigFunc(),
			CheckRewind: func(ctx context.Context) error { return integrity.CheckRewind(ctx, d.Node) },
		})
		if err != nil {
			return err
		}
		d.keeper.Gate.SetSuperseded(d.selfFence.Following() != nil)
	}
	d.assemble()
	if d.Config.Role == cluster.RoleData {
		defer d.keeper.Start(ctx)()
		defer d.floating.Start(ctx)()
		defer d.databases.Start(ctx)()
	}

	d.Event(api.EventRestart, d.Config.Name, api.ActorPgha, "pgha %s has started", api.Version)
	d.reportPermissionRepairs()
	// Adopt the previous daemon's children before any step that can block: Patroni must not be without etcd for long.
	d.programs.Adopt(ctx)
	// The unit is ready once the daemon can report its status. A missing quorum must not make systemd restart it.
	if err := systemd.NotifyReady(); err != nil {
		d.Log.Warn("cannot notify systemd", "err", err)
	}
	d.setWatchdogTimeout(systemd.WatchdogInterval()) // a re-exec may have changed it
	pingCtx, stopPing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopPing()
	go func() { _ = d.pingWatchdog(pingCtx) }() // continues during shutdown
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
				reason = d.stopReason()
				d.switchOverBeforeStop(runCtx, reason)
			}
		}
		return nil
	})
	for name, run := range d.loops() {
		group.Go(func() error {
			if err := run(runCtx); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		})
	}
	err = waitForComponents(ctx, runCtx, group)
	if next := (*upgrade.Reexec)(nil); errors.As(context.Cause(ctx), &next) {
		return d.stopForReexec(next)
	}
	if ctx.Err() != nil {
		err = nil // asked to stop
	}
	return errors.Join(err, d.stop(ctx.Err() != nil, reason))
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

func (d *Daemon) reportPermissionRepairs() {
	for _, text := range d.permissionRepairs {
		d.Log.Warn("corrected file mode and owner", "found", text)
		d.Event(api.EventSecrets, d.Config.Name, api.ActorPgha, "%s: corrected", text)
	}
}

// loadSavedState reads the state that an earlier daemon left on disk.
func (d *Daemon) loadSavedState() {
	d.LoadMemberCache()
	d.Problem(api.CodeStateCache, d.LoadKnownState())
	d.etcd.LoadHashMismatch()
}

// stop shuts the node down in dependency order. Patroni stops first: if the switchover before the stop failed, it needs etcd to
// release the leader key.
func (d *Daemon) stop(requested bool, reason systemd.StopReason) error {
	var err error
	if !requested || reason == systemd.RestartUnit {
		d.Event(api.EventRestart, d.Config.Name, api.ActorPgha,
			"pgha stops and leaves Patroni, PostgreSQL and HAProxy running for the next daemon")
		err = errors.Join(d.keeper.ExtendLeaseForRestart(), d.programs.Detach(), d.heartbeat.Detach())
	} else {
		if err := systemd.NotifyStopping(); err != nil {
			d.Log.Warn("cannot notify systemd", "err", err)
		}
		d.Event(api.EventRestart, d.Config.Name, api.ActorPgha, "the node stops, PostgreSQL with it: %s", reason)
		d.holds.BlockStarts()
		ctx, cancel := context.WithTimeout(context.Background(), stopProcessesTimeout)
		defer cancel()
		err = errors.Join(d.programs.Stop(ctx), d.heartbeat.Stop(ctx))
	}
	err = errors.Join(err, d.FlushEvents())
	d.etcd.Stop()
	d.Log.Info("stopped")
	return err
}

// pingWatchdog pings systemd's watchdog as long as the reconciler makes progress.
func (d *Daemon) pingWatchdog(ctx context.Context) error {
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
		d.mu.Lock()
		stuck := time.Since(d.lastProgress) > reconcileStallTimeout
		d.mu.Unlock()
		if stuck {
			d.Log.Error("the reconciler is stuck; systemd will restart pgha, while Patroni and HAProxy keep running")
			continue
		}
		if err := systemd.NotifyWatchdog(); err != nil {
			d.Log.Warn("cannot ping the watchdog", "err", err)
		}
	}
}
