package daemon

import (
	"context"
	"os"
	"os/exec"

	"pgha/internal/ops/restore"
	"pgha/internal/pg/pgbackrest"
	"pgha/supervisor"
)

// restoreHost is what this node gives those who look at the past of its database.
func (n *Daemon) restoreHost() restore.Host {
	return restore.Host{
		Engine: func() restore.Engine {
			if _, err := os.Stat(n.Paths.BackupConf()); err != nil {
				return nil // backups are off
			}
			return n.backups.OwnFirst(pgbackrest.Runner{Config: n.Paths.BackupConf(), Command: func(ctx context.Context, path string, args ...string) *exec.Cmd {
				return n.programs.DatabaseCommand(ctx, path, args...)
			}})
		},
		Former: func() (engines []restore.Engine) {
			for _, repository := range n.backups.Former() {
				engines = append(engines, repository)
			}
			return engines
		},
		User: func() supervisor.User { return *n.owners.Postgres },
		Command: func(ctx context.Context, path string, args ...string) *exec.Cmd {
			return n.programs.DatabaseCommand(ctx, path, args...)
		},
		Owns: func() bool { return n.keeper.IsPrimary() },
		Hold: func(why func() string) func() { return n.holds.Patroni(true, why) },
		Stop: func(ctx context.Context) error { return n.programs.StopDatabase(ctx) },
		Runs: func() bool { return n.programs.DatabaseRuns() }, Movable: func() error { return n.programs.Movable() },
	}
}
