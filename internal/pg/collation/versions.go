package collation

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Change is the effect of a library version change on sort order.
type Change string

// The results of Compare.
const (
	Same    Change = "same"
	Changed Change = "changed"
	Unknown Change = "unknown"
)

// The libraries that sort text for PostgreSQL.
const (
	Glibc = "glibc"
	ICU   = "ICU"
)

// changedLocales lists the locales whose sort order differs between two glibc releases. All other locales sorted identically in a
// comparison of all characters, composed words and random strings.
var changedLocales = map[[2]string][]string{
	{"2.36", "2.41"}: {"cv_RU", "lv_LV", "th_TH", "thai"}, // Debian 12 and 13
}

// Compare reports whether versions a and b of a library sort a locale differently.
func Compare(library, locale, a, b string) Change {
	locales, known := changedLocales[[2]string{min(a, b), max(a, b)}]
	end := strings.IndexAny(locale+".", ".@") // lv_LV.utf8, lv_LV@euro
	switch {
	case library != Glibc || !known:
		return Unknown
	case slices.Contains(locales, locale[:end]):
		return Changed
	}
	return Same
}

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
