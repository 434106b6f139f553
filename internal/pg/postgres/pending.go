package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// PendingSetting is a parameter whose new value needs a restart.
type PendingSetting struct {
	Name, Value, Next string
}

// A parameter that was removed from the files returns to its default. The recovery target is an exception: Patroni removes it after a
// promotion, and a primary ignores it.
const pendingSQL = `
SELECT lower(s.name), s.setting, coalesce(f.setting, s.boot_val, '')
  FROM pg_catalog.pg_settings s
  LEFT JOIN LATERAL (SELECT setting FROM pg_catalog.pg_file_settings WHERE lower(name) = lower(s.name) ORDER BY seqno DESC LIMIT 1) f ON true
 WHERE s.pending_restart AND (f.setting IS NOT NULL OR s.name !~ '^recovery_target')
 ORDER BY 1`

// ReadPendingSettings returns all settings that need a restart. Only a superuser can read the values in the files.
func ReadPendingSettings(ctx context.Context, conn *pgx.Conn) ([]PendingSetting, error) {
	rows, _ := conn.Query(ctx, pendingSQL)
	out, err := pgx.CollectRows(rows, pgx.RowToStructByPos[PendingSetting])
	if err != nil {
		return nil, fmt.Errorf("query settings that are pending a restart: %w", err)
	}
	return out, nil
}
