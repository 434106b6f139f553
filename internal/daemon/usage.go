package daemon

import (
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/pg/postgres"
)

// sampleUsage sends no query: the statistics and sizes are already collected for the history and the metrics.
func (n *Daemon) sampleUsage(stats postgres.Stats) (u api.Usage) {
	if n.keeper == nil {
		return u
	}
	c := stats.Connections
	u.Connections, u.MaxConnections = c.Active+c.Idle+c.IdleInTransaction+c.Other, stats.ConnectionsMax
	u.DiskFree, u.DiskTotal, _ = host.DiskFree(n.Config.Postgres.DataDir) // 0 means unknown
	if wal := n.watcher.Latest(); wal.DiskTotal > 0 && wal.DiskFree < u.DiskFree {
		u.DiskFree, u.DiskTotal = wal.DiskFree, wal.DiskTotal
	}
	if sizes := n.keeper.Sizes(); sizes != nil {
		u.DatabaseBytes = sizes.Total
	}
	return u
}

// lastUsage returns the usage in the last sample, unless sampling hangs.
func (h *history) lastUsage() api.Usage {
	h.mu.Lock()
	defer h.mu.Unlock()
	if last := len(h.samples) - 1; last >= 0 && time.Since(h.samples[last].At) < time.Minute {
		return h.samples[last].usage
	}
	return api.Usage{}
}

// borrowStatsConn runs f on the connection that samples the statistics, and reports whether that connection is open.
func (n *Daemon) borrowStatsConn(f func(*pgx.Conn)) bool {
	return n.keeper != nil && n.keeper.Stats.Borrow(f)
}
