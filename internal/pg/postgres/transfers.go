package postgres

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/jackc/pgx/v5"
)

// isCopySQL selects the two sessions of a member's pg_basebackup. Only members can log in with Patroni's roles.
const isCopySQL = `usename = 'replicator' AND application_name = 'pg_basebackup'`

// TransferClients returns the remote ends of the sessions through which members copy this server or rewind from it.
func TransferClients(ctx context.Context, conn *pgx.Conn) ([]netip.AddrPort, error) {
	rows, _ := conn.Query(ctx, `SELECT client_addr, client_port FROM pg_stat_activity
 WHERE client_addr IS NOT NULL AND (usename = 'rewinder' OR `+isCopySQL+`)`) // CollectRows returns the error
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (netip.AddrPort, error) {
		var addr netip.Addr
		var port uint16
		err := row.Scan(&addr, &port)
		return netip.AddrPortFrom(addr.Unmap(), port), err
	})
}

// TerminateCopiesSQL ends the members' copies. A shutdown ends them too, but first waits minutes for one that does not read its WAL.
const TerminateCopiesSQL = `SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE ` + isCopySQL

// CopySenderSQL returns the process that sends the files of the newest copy to a member, or 0.
const CopySenderSQL = `SELECT coalesce((SELECT pid FROM pg_stat_replication WHERE state = 'backup' AND ` + isCopySQL + `
 ORDER BY backend_start DESC LIMIT 1), 0)`

// copyPositionSQL returns how far the copy to the address $2 has received the WAL. pg_basebackup has a temporary slot.
const copyPositionSQL = `SELECT restart_lsn FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid
 WHERE client_addr = $2::inet AND ` + isCopySQL + ` ORDER BY backend_start DESC LIMIT 1`

// AdvanceSlotWithCopy releases the WAL that a member's copy has received. The member's slot then has its whole limit for the time
// between the end of the copy and the start of streaming. It stays one segment behind, in which the last record may begin.
func AdvanceSlotWithCopy(ctx context.Context, conn *pgx.Conn, slot string, member netip.Addr) error {
	_, err := conn.Exec(ctx, `SELECT pg_replication_slot_advance(slot_name, goal) FROM pg_replication_slots,
       (SELECT (`+copyPositionSQL+`) - pg_size_bytes(current_setting('wal_segment_size')) AS goal) g
 WHERE slot_name = $1 AND NOT active AND wal_status <> 'lost' AND restart_lsn < goal`, slot, member.String())
	if err != nil {
		return fmt.Errorf("advance slot %s with its copy: %w", slot, err)
	}
	return nil
}

// WALNeed is the WAL that a member has yet to fetch from the primary.
type WALNeed struct {
	Bytes int64
	Limit int64 // max_slot_wal_keep_size in bytes; negative if there is none
}

// ReadWALNeed returns the need of a member's copy or, without one, of its slot.
func ReadWALNeed(ctx context.Context, conn *pgx.Conn, slot string, member netip.Addr) (need WALNeed, err error) {
	err = conn.QueryRow(ctx, `SELECT coalesce(pg_current_wal_lsn() - coalesce((`+copyPositionSQL+`),
         (SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = $1)), 0)::int8,
       pg_size_bytes(current_setting('max_slot_wal_keep_size'))`, slot, member.String()).Scan(&need.Bytes, &need.Limit)
	if err != nil {
		return need, fmt.Errorf("read the position of slot %s: %w", slot, err)
	}
	return need, nil
}
