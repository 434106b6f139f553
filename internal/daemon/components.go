package daemon

import (
	"context"
	"net/netip"
	"time"

	"pgha/api"
	"pgha/embedded"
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
	"pgha/internal/host/floatip"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/node/selffence"
	"pgha/internal/node/warm"
	"pgha/internal/ops"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/major"
	"pgha/internal/ops/member"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/restore"
	"pgha/internal/ops/settings"
	"pgha/internal/ops/upgrade"
	"pgha/internal/pg/haproxy"
)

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
