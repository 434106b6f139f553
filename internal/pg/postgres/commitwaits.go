package postgres

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/jackc/pgx/v5"
)

// The position is read after the wait event, so it is never before the session's commit record.
const commitWaitsSQL = `
SELECT pid, client_addr, client_port, pg_wal_lsn_diff(pg_current_wal_flush_lsn(), '0/0')::int8
  FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep' AND client_addr IS NOT NULL`

// CommitWait is a TCP session whose commit waits for a synchronous standby.
type CommitWait struct {
	PID    int32
	Client netip.AddrPort
	LSN    uint64 // at or after the commit record
}

// CommitWaits lists the sessions whose commits wait for a synchronous standby. It fails with ErrNoServer.
func (w *Watcher) CommitWaits(ctx context.Context) (waits []CommitWait, err error) {
	err = w.withConn(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, commitWaitsSQL)
		if err != nil {
			return err
		}
		waits, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (wait CommitWait, err error) {
			var addr netip.Addr
			var port uint16
			err = row.Scan(&wait.PID, &addr, &port, &wait.LSN)
			wait.Client = netip.AddrPortFrom(addr.Unmap(), port)
			return wait, err
		})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list waiting commits: %w", err)
	}
	return waits, nil
}

// ConfirmedLSN returns the position that all synchronous standbys have flushed, or 0 if none is connected.
func (p Probe) ConfirmedLSN() (lsn uint64) {
	for _, r := range p.Replicas {
		if r.SyncState != "sync" && r.SyncState != "quorum" {
			continue
		}
		if r.LagBytes < 0 {
			return 0
		}
		if flushed := p.WriteLSN - uint64(r.LagBytes); lsn == 0 || flushed < lsn {
			lsn = flushed
		}
	}
	return lsn
}
