package daemon

import (
	"context"
	"errors"
	"os"
	"syscall"

	"pgha/internal/daemon/contact"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node/programs"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/major"
	"pgha/internal/ops/reindex"
	"pgha/internal/ops/restore"
	"pgha/internal/pg/pgbackrest"
)

// backupHost returns the dependencies of package backup.
func (d *Daemon) backupHost() backup.Host {
	return backup.Host{
		User: func() *syscall.Credential {
			u := d.owners.Postgres
			return &syscall.Credential{Uid: u.UID, Gid: u.GID, Groups: u.Groups}
		},
		State: d.recovery.ExportBundle, Generation: d.selfFence.Generation, ObserveGeneration: d.selfFence.ObserveGeneration,
		Executable: d.image.Installed, CanBackUpReplica: true,
		Install: d.programs.InstallPgBackRest,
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

// restoreHost returns the dependencies of restores and point-in-time recovery.
func (d *Daemon) restoreHost() restore.Host {
	return restore.Host{
		Engine: func() restore.Engine {
			if _, err := os.Stat(d.Paths.BackupConf()); err != nil {
				return nil // backups are off
			}
			return d.backups.LocalFirstReader(pgbackrest.Runner{Config: d.Paths.BackupConf(), Command: d.programs.DatabaseCommand})
		},
		FormerEngines: func() (engines []restore.Engine) {
			for _, repository := range d.backups.FormerRepositories() {
				engines = append(engines, repository)
			}
			return engines
		},
		LocalPostgres: d.programs, Holds: &d.holds, OwnsGate: func() bool { return d.keeper.IsPrimary() },
	}
}

// majorHost returns the dependencies of PostgreSQL major upgrades.
func (d *Daemon) majorHost() major.Host {
	return major.Host{
		LocalPostgres: d.programs, Holds: &d.holds, OwnsGate: func() bool { return d.keeper.IsPrimary() },
		UpgradeRepo: d.backups.UpgradeStanza, AllowLongPass: d.beginLongStep, Restart: d.upgrades.RestartDaemon,
		SuspectCollations: func(ctx context.Context) ([]string, error) { return reindex.SuspectCollations(ctx, d.Node) },
	}
}

// openHeartbeat prepares the heartbeat process, which every node has.
func (d *Daemon) openHeartbeat() (err error) {
	host := contact.Host{Log: d.opts.Log, Binary: d.image.Installed, OOMScoreAdj: programs.HeartbeatOOMScore()}
	if d.Config.Role == cluster.RoleData {
		host.OnStatus = func(status gate.HeartbeatStatus) {
			if d.keeper != nil { // nil until Run
				d.keeper.Gate.SetHeartbeatStatus(status)
			}
		}
	}
	d.heartbeat, err = contact.New(d.Node, host)
	return err
}

// heartbeatConfigFunc returns the function with which the gate configures the heartbeat process, or nil if there is no such process.
func (d *Daemon) heartbeatConfigFunc() func(gate.HeartbeatConfig) {
	if d.heartbeat == nil {
		return nil
	}
	return d.heartbeat.Configure
}
