package daemon

import (
	"os"

	"pgha/internal/ops/restore"
	"pgha/internal/pg/pgbackrest"
)

// restoreHost returns the dependencies of restores and point-in-time recovery.
func (n *Daemon) restoreHost() restore.Host {
	return restore.Host{
		Engine: func() restore.Engine {
			if _, err := os.Stat(n.Paths.BackupConf()); err != nil {
				return nil // backups are off
			}
			return n.backups.LocalFirstReader(pgbackrest.Runner{Config: n.Paths.BackupConf(), Command: n.programs.DatabaseCommand})
		},
		FormerEngines: func() (engines []restore.Engine) {
			for _, repository := range n.backups.FormerRepositories() {
				engines = append(engines, repository)
			}
			return engines
		},
		LocalPostgres: n.programs, Holds: &n.holds, OwnsGate: func() bool { return n.keeper.IsPrimary() },
	}
}
