package daemon

import (
	"os"

	"pgha/internal/ops/restore"
	"pgha/internal/pg/pgbackrest"
)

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
