package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// dropSpentSQL looks again: the standby may be back, and hold its slot.
const dropSpentSQL = `
SELECT slot_name::text, pg_drop_replication_slot(slot_name)::text FROM pg_replication_slots
 WHERE slot_name = ANY($1) AND NOT active AND slot_type = 'physical' AND wal_status = 'lost'`

// DropSpent drops those of the named slots of standbys that hold nothing any more, as
// more WAL was needed than a slot may keep, and returns their names. A standby whose
// slot somebody makes anew can use that.
func DropSpent(ctx context.Context, conn *pgx.Conn, names []string) ([]string, error) {
	rows, err := conn.Query(ctx, dropSpentSQL, names)
	if err != nil {
		return nil, fmt.Errorf("drop slots that were given up: %w", err)
	}
	var dropped []string
	var name, void string
	if _, err = pgx.ForEachRow(rows, []any{&name, &void}, func() error { dropped = append(dropped, name); return nil }); err != nil {
		return dropped, fmt.Errorf("drop slots that were given up: %w", err)
	}
	return dropped, nil
}
