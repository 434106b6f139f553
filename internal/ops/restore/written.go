package restore

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/node"
)

// With each heartbeat stands how many transactions had written something by then, so that it
// can be told how many a restore takes back.

// writtenSQL counts those since the last heartbeat before a time, without the heartbeats. Some
// were of the minute before, or were rolled back: there were no more.
const writtenSQL = `SELECT greatest(txid_snapshot_xmax(txid_current_snapshot()) - w.next - (SELECT count(*) FROM pgha.written WHERE at >= w.at), 0)
FROM (SELECT at, next FROM pgha.written WHERE at <= $1 ORDER BY at DESC LIMIT 1) w`

// writtenSince counts the transactions on a server that have written something since a time;
// below zero: nobody knows.
func writtenSince(ctx context.Context, conn *pgx.Conn, at time.Time) (count int64) {
	if err := conn.QueryRow(ctx, writtenSQL, at).Scan(&count); err != nil {
		return -1 // from before the first heartbeat
	}
	return count
}

// written says in words what a restore takes back of the primary's commits; "" if nobody knows.
func (r *Restores) written(ctx context.Context, n *node.Node, o outlook) string {
	if o.step != stepBegin || o.leader == "" {
		return ""
	}
	at := o.to.at
	switch {
	case o.undo:
		at = o.latest().Stopped
	case o.to.point != "":
		at = r.pointed(ctx, o.to.point)
	}
	if at.IsZero() {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, beatTimeout)
	defer cancel()
	m, err := n.Member(o.leader)
	if err != nil {
		return ""
	}
	conn, err := n.Postgres(ctx, m, "postgres")
	if err != nil {
		return ""
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return writtenWords(writtenSince(ctx, conn, at))
}

func writtenWords(count int64) string {
	switch {
	case count < 0:
		return ""
	case count == 0:
		return "No transaction has written anything since."
	case count == 1:
		return "This is one transaction at most."
	}
	return fmt.Sprintf("These are %d transactions at most.", count)
}
