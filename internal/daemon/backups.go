package daemon

import (
	"context"
	"errors"
	"syscall"

	"pgha/internal/ops/backup"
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
