package heartbeat

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// Each heartbeat records the next transaction ID, so that a plan can estimate how many write transactions a restore discards.

// countWritesSQL counts write transactions, except heartbeats, since the last heartbeat before a time. The result is an upper
// bound: it includes rollbacks and a minute of earlier writes. Heartbeats are ordered by their transaction IDs, because a slow
// clock dates later ones before the time.
const countWritesSQL = `SELECT greatest(txid_snapshot_xmax(txid_current_snapshot()) - w.next - (SELECT count(*) FROM pgha.written WHERE next >= w.next), 0)
FROM (SELECT at, next FROM pgha.written WHERE at <= $1 AND next <= ALL (SELECT min(next) FROM pgha.written WHERE at > $1 HAVING count(*) > 0)
ORDER BY at DESC LIMIT 1) w`

// CountWritesSince returns the number of write transactions since a time, or -1 if unknown.
func CountWritesSince(ctx context.Context, conn *pgx.Conn, at time.Time) (count int64) {
	if err := conn.QueryRow(ctx, countWritesSQL, at).Scan(&count); err != nil {
		return -1 // the time precedes the first heartbeat
	}
	return count
}
