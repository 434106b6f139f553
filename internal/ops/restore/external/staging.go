package external

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

const (
	// DROP SUBSCRIPTION in the copy would drop production's slots on the publisher: the named slot and,
	// even without a name, the slots of tables that are being synchronized.
	detachSubscriptionsSQL = `UPDATE pg_subscription s SET subenabled = false, subslotname = NULL,
	subconninfo = CASE WHEN ` + subscriptionStarted + ` THEN 'host=/nonexistent' ELSE subconninfo END;
DROP TABLE IF EXISTS pgha.lost_slots, pgha.stale_subscriptions, pgha.imports`

	// The validator identifies a wrapper under any name.
	libpqServer = `srvfdw IN (SELECT w.oid FROM pg_foreign_data_wrapper w JOIN pg_proc p ON p.oid = fdwvalidator
	WHERE proname IN ('postgres_fdw_validator', 'dblink_fdw_validator', 'postgresql_fdw_validator'))`

	// Unlike ALTER SERVER, a catalog update needs no library of the wrapper and fires no event trigger.
	// The address must go too, because a superuser can connect without a password.
	detachServersSQL = `UPDATE pg_user_mapping SET umoptions = NULL;
UPDATE pg_foreign_server SET srvoptions = ARRAY['host=/nonexistent'] || ARRAY(
	SELECT o FROM unnest(srvoptions) o WHERE split_part(o, '=', 1) NOT IN ('host', 'hostaddr', 'service')) WHERE ` + libpqServer

	serverNamesSQL = "SELECT format('%I.%I', current_database(), srvname) FROM pg_foreign_server WHERE "
)

// stagingReports are the findings that the operator of a staging copy needs. Each query runs in every database.
var stagingReports = []struct{ text, sql string }{
	{"these foreign servers are disconnected in this cluster; their addresses and credentials were deleted", serverNamesSQL + libpqServer},
	{
		"warning: these foreign servers can still reach production; only the options of their user mappings were deleted",
		serverNamesSQL + "NOT " + libpqServer,
	},
	{
		"warning: functions, queries and jobs that use these extensions can still reach production",
		`SELECT format('%s in %I', extname, current_database()) FROM pg_extension
WHERE extname IN ('dblink', 'http', 'plproxy', 'plpython3u', 'plperlu', 'pltclu', 'plsh', 'citus', 'timescaledb')`,
	},
	{
		"warning: these databases allow no connections, so their foreign servers are unchanged and can still reach production",
		"SELECT quote_ident(datname) FROM pg_database WHERE NOT datallowconn AND datname <> 'template0'",
	},
}

// isolateStaging disconnects a staging copy from other servers, and names the connections that it cannot prevent.
func isolateStaging(ctx context.Context, connect pgsession.Connector) (notes []string, err error) {
	databases, err := NamesIn(ctx, connect, "postgres", OpenDatabasesSQL)
	if err != nil {
		return nil, err
	}
	found := make([][]string, len(stagingReports))
	for _, database := range databases {
		sql := detachServersSQL
		if database == "postgres" {
			sql += ";" + detachSubscriptionsSQL
		}
		err := RunMaintenanceTx(ctx, connect, database, func(tx pgx.Tx) error {
			for i, report := range stagingReports {
				names, err := QueryNames(ctx, tx.Conn(), report.sql)
				if err != nil {
					return err
				}
				found[i] = append(found[i], names...)
			}
			_, err := tx.Exec(ctx, sql)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("disconnect the staging cluster from production: %w", err)
		}
	}
	for i, names := range found {
		if len(names) > 0 {
			notes = append(notes, stagingReports[i].text+": "+listNames(names))
		}
	}
	return notes, nil
}
