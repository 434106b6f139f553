package activity

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Query is an entry of pg_stat_statements.
type Query struct {
	User     string  `json:"user"`
	Database string  `json:"database"`
	Calls    int64   `json:"calls"`
	Rows     int64   `json:"rows"`
	TotalMS  float64 `json:"total_ms"`
	MeanMS   float64 `json:"mean_ms"`
	MaxMS    float64 `json:"max_ms"`
	Query    string  `json:"query"`
}

// pgha's superuser sessions are not tracked. Patroni and pgBackRest share their role with operators, but query only the catalog.
const queriesSQL = `
SELECT rolname::text, datname::text, calls, rows, total_exec_time, mean_exec_time, max_exec_time, coalesce(query, '')
  FROM %s.pg_stat_statements JOIN pg_roles r ON r.oid = userid JOIN pg_database d ON d.oid = dbid
 WHERE $1 OR NOT (rolname IN ` + internalRoles + `
       OR rolname = 'postgres' AND datname = 'postgres' AND query ~* 'pg_catalog\.|pg_settings|^(SET|SHOW) |^SELECT \$1$')
 ORDER BY CASE $2 WHEN 'mean' THEN mean_exec_time WHEN 'max' THEN max_exec_time WHEN 'calls' THEN calls ELSE total_exec_time END DESC
 LIMIT 50`

// Queries returns the 50 queries with the highest "total", "mean", "max" or "calls". It leaves the database unchanged.
func Queries(ctx context.Context, conn *pgx.Conn, order string, withInternal bool) ([]Query, error) {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return nil, fmt.Errorf("read query statistics: %w", err)
	}
	defer func() { _ = tx.Rollback(ctx) }()
	schema, err := ensureExtension(ctx, tx)
	if err != nil {
		return nil, fmt.Errorf("read query statistics: %w", err)
	}
	rows, _ := tx.Query(ctx, fmt.Sprintf(queriesSQL, schema), withInternal, order) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Query])
	if err != nil {
		return nil, fmt.Errorf("read query statistics (%w): see pgha help top", err)
	}
	for i, q := range all {
		all[i].User, all[i].Database, all[i].Query = printable(q.User), printable(q.Database), CleanQuery(q.Query)
	}
	return all, nil
}

// ensureExtension returns the quoted schema of pg_stat_statements. A missing extension is created only for the duration of tx:
// a permanent one would appear in dumps, conflict with the operator's own, and need an update after each major upgrade.
func ensureExtension(ctx context.Context, tx pgx.Tx) (schema string, err error) {
	var loaded, replica bool
	var libraries string
	err = tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_settings WHERE name = 'pg_stat_statements.max'), pg_is_in_recovery(),
		current_setting('shared_preload_libraries'),
		coalesce((SELECT extnamespace::regnamespace::text FROM pg_extension WHERE extname = 'pg_stat_statements'), '')`).
		Scan(&loaded, &replica, &libraries, &schema)
	switch {
	case err != nil:
		return "", err
	case !loaded:
		return "", fmt.Errorf("pg_stat_statements is not loaded: pgha config set --restart postgresql.shared_preload_libraries='%s'",
			strings.TrimPrefix(libraries+",pg_stat_statements", ","))
	case schema != "":
		return schema, nil
	case replica:
		return "", errors.New("a replica needs the extension in the database postgres: pgha psql -c 'CREATE EXTENSION pg_stat_statements'")
	case tx.Conn().PgConn().ParameterStatus("is_superuser") != "on":
		return "", errors.New("all connection slots are taken: free one with pgha top --terminate PID")
	}
	_, err = tx.Exec(ctx, "CREATE SCHEMA pgha_top; CREATE EXTENSION pg_stat_statements SCHEMA pgha_top")
	return "pgha_top", err
}
