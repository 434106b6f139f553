package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// slotPositionsSQL returns a JSON object with each slot's position in bytes. On a primary, it caps the position at the flushed WAL: a
// consumer can confirm a later one, to which a standby's copy of the slot could not advance. On a standby, least ignores the NULL.
const slotPositionsSQL = `SELECT coalesce(json_object_agg(slot_name,
		least(confirmed_flush_lsn, CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() END) - '0/0'), '{}')
	FROM pg_replication_slots WHERE confirmed_flush_lsn IS NOT NULL AND NOT temporary AND wal_status <> 'lost'`

// LogicalSlotPositions returns the confirmed position of each usable logical slot.
func LogicalSlotPositions(ctx context.Context, conn *pgx.Conn) (positions map[string]uint64, err error) {
	if err := conn.QueryRow(ctx, slotPositionsSQL).Scan(&positions); err != nil {
		return nil, fmt.Errorf("read the positions of logical slots: %w", err)
	}
	return positions, nil
}
