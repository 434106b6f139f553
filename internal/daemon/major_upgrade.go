package daemon

import (
	"context"

	"pgha/internal/ops/major"
	"pgha/internal/ops/reindex"
)

// majorHost returns the dependencies of PostgreSQL major upgrades.
func (n *Daemon) majorHost() major.Host {
	return major.Host{
		LocalPostgres: n.programs, Holds: &n.holds, OwnsGate: func() bool { return n.keeper.IsPrimary() },
		UpgradeRepo: n.backups.UpgradeStanza, AllowLongPass: n.beginLongStep, Restart: n.upgrades.RestartDaemon,
		SuspectCollations: func(ctx context.Context) ([]string, error) { return reindex.SuspectCollations(ctx, n.Node) },
	}
}
