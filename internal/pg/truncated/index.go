package truncated

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// descendingOrderSQL returns an ORDER BY clause that one of the table's complete B-tree indexes provides.
//
// It returns no row if an index or a statistics object uses a function, operator or type that is not built in. The planner
// evaluates their constant expressions, and would run the application's code as a superuser.
const descendingOrderSQL = `SELECT format('%I DESC NULLS %s', a.attname, CASE WHEN i.indoption[0] IN (0, 3) THEN 'FIRST' ELSE 'LAST' END)
FROM pg_index i
JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0] AND a.attcollation = i.indcollation[0]
JOIN pg_opclass o ON o.oid = i.indclass[0] AND o.opcdefault
JOIN pg_am am ON am.oid = o.opcmethod AND am.amname = 'btree'
WHERE i.indrelid = $1 AND i.indisvalid AND i.indpred IS NULL AND NOT EXISTS (
	SELECT FROM pg_depend WHERE refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass, 'pg_type'::regclass)
	AND (classid, objid) IN (SELECT 'pg_class'::regclass::oid, indexrelid FROM pg_index WHERE indrelid = $1
		UNION ALL SELECT tableoid, oid FROM pg_statistic_ext WHERE stxrelid = $1))
ORDER BY i.indisprimary DESC, i.indexrelid LIMIT 1`

// sampleRows limits the random reads in a table that is not suspect. Its highest keys usually lead to its last pages.
const sampleRows = "100"

// indexExceedsFile reports whether an index leads to a page that the table lacks. VACUUM removes such entries before it truncates.
func (r relation) indexExceedsFile(ctx context.Context, tx pgx.Tx, f files, suspect bool) (bool, error) {
	var order string
	err := tx.QueryRow(ctx, descendingOrderSQL, r.OID).Scan(&order)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	limit := sampleRows
	if suspect {
		limit = "ALL"
	}
	var last pgtype.TID
	scan := fmt.Sprintf("SELECT max(ctid) FROM (SELECT ctid FROM ONLY %s ORDER BY %s LIMIT %s) entries", r.Name, order, limit)
	err = tx.QueryRow(ctx, scan, pgx.QueryExecModeExec).Scan(&last)
	if isReadBeyondEnd(err, f.Path) {
		return true, nil
	}
	if err != nil || !last.Valid || int64(last.BlockNumber) < f.Pages {
		return false, err
	}
	return r.lacksPage(ctx, tx, int64(last.BlockNumber)) // a lost page can still be in shared buffers
}

// isReadBeyondEnd recognizes the storage manager's errors for a short or missing segment of a file, in any language.
func isReadBeyondEnd(err error, path string) bool {
	const dataCorrupted, undefinedFile, shortPreviousSegment = "XX001", "58P01", "XX000"
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || pg.File != "md.c" || !regexp.MustCompile(regexp.QuoteMeta(path)+`\b`).MatchString(pg.Message) {
		return false
	}
	return pg.Code == dataCorrupted || pg.Code == undefinedFile || pg.Code == shortPreviousSegment
}
