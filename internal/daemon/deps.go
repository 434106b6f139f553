package daemon

import (
	"context"
	"errors"
	"syscall"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/daemon/databases"
	"pgha/internal/daemon/etcd"
	"pgha/internal/daemon/floating"
	"pgha/internal/daemon/heartbeatproc"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/major"
	"pgha/internal/ops/recovery"
	"pgha/internal/ops/reindex"
	"pgha/internal/ops/restore"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/sidecopy"
	"pgha/internal/pg/haproxy"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// nodeDeps returns the callbacks of package node.
func (d *Daemon) nodeDeps() node.Deps {
	return node.Deps{
		Report: d.telemetry.BuildReport, Status: d.telemetry.ClusterStatus, Etcd: d.etcd.MemberStatus,
		Generation: func() uint64 { return d.selfFence.Generation().Number }, OnNotMember: d.selfFence.RecheckMembership,
		Gate: d.keeper.Status,
	}
}

// watcherConfig configures the probe of the local PostgreSQL.
func (d *Daemon) watcherConfig() postgres.Config {
	return postgres.Config{
		DataDir: d.Config.Postgres.DataDir, SocketDir: d.Paths.PostgresSocket(), Port: d.Config.Ports.Postgres, User: patroni.Superuser,
		NextDelay: d.keeper.NextProbeDelay, Timeout: time.Second, HangTimeout: 5 * time.Second,
		Now: func() time.Duration { return gate.SystemClock{}.Now().Mono }, Log: d.opts.Log,
	}
}

// floatingDeps returns the dependencies of the floating address.
func (d *Daemon) floatingDeps() floating.Deps {
	return floating.Deps{
		Keeper: d.keeper, Programs: d.programs, Holds: &d.holds, SelfFence: d.selfFence, Image: d.image,
		ListConnections: d.keeper.ListConnections,
		CountClients: func(ctx context.Context) (haproxy.ClientCounts, error) {
			counts, err := d.programs.Runtime.CountClients(ctx)
			counts.Total += d.keeper.CountTranslated(ctx)
			return counts, err
		},
	}
}

// etcdDeps returns the dependencies of the local etcd member.
func (d *Daemon) etcdDeps() etcd.Deps {
	return etcd.Deps{
		Log: d.opts.Log, Started: d.started, SelfFence: d.selfFence, Keeper: d.keeper, Recovery: d.recovery, Members: d.members,
		NextInterrupted: d.hostEvents.NextInterrupted, OnStatus: d.telemetry.RecordClusterChanges,
	}
}

// recoveryDeps returns the dependencies of quorum recovery and site moves.
func (d *Daemon) recoveryDeps() recovery.Deps {
	return recovery.Deps{
		SelfFence: d.selfFence, Etcd: d.etcd.Server, WithoutEtcd: d.etcd.WhileStopped,
		EtcdConfig: func() embedded.Config { return d.etcd.ServerConfig(nil) },
		SealLease:  d.keeper.Seal, RestartPatroni: d.keeper.RestartPatroni, WALPosition: d.walPosition,
		MissingSlots: func(ctx context.Context) ([]string, error) {
			stats, err := d.keeper.Stats.Stats(ctx)
			return databases.MissingSlots(d.World().View.Config, stats.Slots), err
		},
		StartFailure:        func() string { return d.databases.NotRunningReason(api.PostgresReport{}) },
		ResolveUpgradeState: d.majorUpgrades.Resume,
		Backups:             d.backups, Holds: &d.holds, ForkData: d.restores.ForkData, WithoutJobLibraries: engine.WithoutJobLibraries,
	}
}

// backupDeps returns the dependencies of package backup.
func (d *Daemon) backupDeps() backup.Deps {
	return backup.Deps{
		User: func() *syscall.Credential {
			u := d.owners.Postgres
			return &syscall.Credential{Uid: u.UID, Gid: u.GID, Groups: u.Groups}
		},
		State: d.recovery.ExportBundle, Generation: d.selfFence.Generation, ObserveGeneration: d.selfFence.ObserveGeneration,
		Executable: d.image.Installed,
		Programs:   d.programs, OlderClaims: sidecopy.OlderClaims,
		DatabaseSize: func(ctx context.Context) (size int64, err error) {
			self, err := d.Member(d.Config.Name)
			if err != nil {
				return 0, err
			}
			c, err := d.ConnectPostgres(ctx, self, "postgres")
			if err != nil {
				return 0, err
			}
			defer func() { err = errors.Join(err, c.Close(context.WithoutCancel(ctx))) }()
			err = c.QueryRow(ctx, "SELECT sum(pg_database_size(oid))::int8 FROM pg_database").Scan(&size)
			return size, err
		},
		Command: d.programs.DatabaseCommand,
	}
}

// restoreDeps returns the dependencies of restores and point-in-time recovery.
func (d *Daemon) restoreDeps() restore.Deps {
	return restore.Deps{
		Repository: func() selection.Repository {
			if current, isOn := d.backups.CurrentRepository(); isOn {
				return current
			}
			return nil
		},
		ContinuedRepository: func() selection.Repository {
			if continued, exists := d.backups.ContinuedRepository(); exists {
				return continued
			}
			return nil
		},
		FormerRepositories: func() (all []selection.Repository) {
			for _, repository := range d.backups.FormerRepositories() {
				all = append(all, repository)
			}
			return all
		},
		LocalPostgres: d.programs, Holds: &d.holds, OwnRepository: d.backups.OwnRepository,
	}
}

// majorDeps returns the dependencies of PostgreSQL major upgrades.
func (d *Daemon) majorDeps() major.Deps {
	return major.Deps{
		LocalPostgres: d.programs, Holds: &d.holds,
		UpgradeRepo: d.backups.UpgradeStanza, AllowLongPass: d.beginLongStep, Restart: d.upgrades.RestartDaemon,
		SuspectCollations: func(ctx context.Context) ([]string, error) { return reindex.SuspectCollations(ctx, d.Node) },
	}
}

// openHeartbeat prepares the heartbeat process, which every node has.
func (d *Daemon) openHeartbeat() (err error) {
	deps := heartbeatproc.Deps{Log: d.opts.Log, Binary: d.image.Installed, OOMScoreAdj: programs.HeartbeatOOMScore()}
	if d.Config.Role == cluster.RoleData {
		deps.OnStatus = d.keeper.SetHeartbeatStatus
	}
	d.heartbeat, err = heartbeatproc.New(d.Node, deps)
	return err
}

// heartbeatConfigFunc returns the function with which the gate configures the heartbeat process, or nil if there is no such process.
func (d *Daemon) heartbeatConfigFunc() func(gate.HeartbeatConfig) {
	if d.heartbeat == nil {
		return nil
	}
	return d.heartbeat.Configure
}
