package daemon

import (
	"context"
	"os/exec"

	"pgha/internal/ops/major"
	"pgha/internal/ops/reindex"
	"pgha/supervisor"
)

// majorHost is what this node does for another major version of PostgreSQL.
func (n *Daemon) majorHost() major.Host {
	return major.Host{
		User: func() supervisor.User { return *n.owners.Postgres },
		Command: func(ctx context.Context, path string, args ...string) *exec.Cmd {
			return n.programs.DatabaseCommand(ctx, path, args...)
		},
		Owns: func() bool { return n.keeper.IsPrimary() }, Hold: n.holds.Patroni,
		StopPatroni: func(ctx context.Context) error { return n.programs.StopPatroni(ctx) },
		Stop:        func(ctx context.Context) error { return n.programs.StopDatabase(ctx) },
		Runs:        func() bool { return n.programs.DatabaseRuns() },
		Install:     func(ctx context.Context, names ...string) error { return n.programs.InstallPackages(ctx, names...) },
		Remove:      func(ctx context.Context, names ...string) error { return n.programs.RemovePackages(ctx, names...) },
		Store:       func(ctx context.Context) error { return n.backups.TakeOver(ctx) },
		Doubtful:    func(ctx context.Context) ([]string, error) { return reindex.Doubtful(ctx, n.Node) },

		PatroniVersion: func() string { return n.programs.PatroniVersion() }, Long: n.long, Restart: n.upgrades.StartAnew,
	}
}
