package collation

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// ICUVersion is the recorded version of an ICU collation.
type ICUVersion struct {
	Schema  string `json:"schema"`
	Name    string `json:"name"`
	Version string `json:"version"`
}

// ReadICUVersions lists the ICU collations that tables and indexes use. A major upgrade brings a new ICU and recreates
// pg_collation, which would hide a change in sort order.
func ReadICUVersions(ctx context.Context, conn *pgx.Conn) ([]ICUVersion, error) {
	rows, _ := conn.Query(ctx, `SELECT nspname, collname, collversion FROM pg_collation c JOIN pg_namespace n ON n.oid = collnamespace
WHERE collprovider = 'i' AND collversion IS NOT NULL
  AND (EXISTS (SELECT FROM pg_attribute WHERE attcollation = c.oid AND attrelid >= 16384) OR EXISTS (SELECT FROM pg_index WHERE c.oid = ANY (indcollation::oid[])))
ORDER BY 1, 2`)
	out, err := pgx.CollectRows(rows, pgx.RowToStructByPos[ICUVersion])
	if err != nil {
		return nil, fmt.Errorf("read ICU collation versions: %w", err)
	}
	return out, nil
}

// RestoreICUVersions writes the versions from [ReadICUVersions] back to pg_collation.
func RestoreICUVersions(ctx context.Context, conn *pgx.Conn, versions []ICUVersion) error {
	for _, r := range versions {
		_, err := conn.Exec(ctx, `UPDATE pg_catalog.pg_collation SET collversion = $3
WHERE collnamespace = (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname = $1) AND collname = $2 AND collprovider = 'i' AND collversion <> $3`, r.Schema, r.Name, r.Version)
		if err != nil {
			return fmt.Errorf("record the ICU version of collation %s.%s: %w", r.Schema, r.Name, err)
		}
	}
	return nil
}
