package telemetry

import (
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/pg/postgres"
)

// sampleUsage sends no query: the statistics and sizes are already collected for the history and the metrics.
func (t *Telemetry) sampleUsage(stats postgres.Stats) (u api.Usage) {
	if !t.parts.Keeper.IsInstalled() {
		return u
	}
	c := stats.Connections
	u.Connections, u.MaxConnections = c.Active+c.Idle+c.IdleInTransaction+c.Other, stats.ConnectionsMax
	u.DiskFree, u.DiskTotal, _ = host.DiskFree(t.n.Config.Postgres.DataDir) // 0 means unknown
	if wal := t.parts.Watcher.Latest(); wal.DiskTotal > 0 && wal.DiskFree < u.DiskFree {
		u.DiskFree, u.DiskTotal = wal.DiskFree, wal.DiskTotal
	}
	if sizes := t.parts.Keeper.Sizes(); sizes != nil {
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

// BorrowStatsConn runs f on the connection that samples the statistics, and reports whether that connection is open.
func (t *Telemetry) BorrowStatsConn(f func(*pgx.Conn)) bool {
	return t.parts.Keeper.IsInstalled() && t.parts.Keeper.Stats.Borrow(f)
}
