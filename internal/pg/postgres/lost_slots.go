package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// dropLostSlotsSQL rechecks the slot's state, because the standby may have reconnected.
const dropLostSlotsSQL = `
SELECT slot_name::text, pg_drop_replication_slot(slot_name)::text FROM pg_replication_slots
 WHERE slot_name = ANY($1) AND NOT active AND slot_type = 'physical' AND wal_status = 'lost'`

// DropLostSlots drops each named standby slot that was invalidated for exceeding the WAL retention limit, and returns the dropped
// names. A standby can use its slot again once it is recreated.
func DropLostSlots(ctx context.Context, conn *pgx.Conn, names []string) ([]string, error) {
	rows, _ := conn.Query(ctx, dropLostSlotsSQL, names)
	var dropped []string
	var name, void string
	if _, err := pgx.ForEachRow(rows, []any{&name, &void}, func() error { dropped = append(dropped, name); return nil }); err != nil {
		return dropped, fmt.Errorf("drop invalidated replication slots: %w", err)
	}
	return dropped, nil
}
