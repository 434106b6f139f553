package daemon

import (
	"context"

	"pgha/internal/ops/major"
	"pgha/internal/ops/reindex"
)

// majorHost is what this node does for another major version of PostgreSQL.
func (n *Daemon) majorHost() major.Host {
	return major.Host{
		LocalPostgres: n.programs, Holds: &n.holds, Owns: func() bool { return n.keeper.IsPrimary() },
		Store: n.backups.UpgradeStanza, Long: n.long, Restart: n.upgrades.StartAnew,
		Doubtful: func(ctx context.Context) ([]string, error) { return reindex.Doubtful(ctx, n.Node) },
	}
}
