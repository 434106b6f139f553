package daemon

import (
	"context"

	"pgha/internal/ops/major"
	"pgha/internal/ops/reindex"
)

// majorHost returns the dependencies of PostgreSQL major upgrades.
func (d *Daemon) majorHost() major.Host {
	return major.Host{
		LocalPostgres: d.programs, Holds: &d.holds, OwnsGate: func() bool { return d.keeper.IsPrimary() },
		UpgradeRepo: d.backups.UpgradeStanza, AllowLongPass: d.beginLongStep, Restart: d.upgrades.RestartDaemon,
		SuspectCollations: func(ctx context.Context) ([]string, error) { return reindex.SuspectCollations(ctx, d.Node) },
	}
}
