package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres/schemacheck"
	"pgha/internal/pg/sqladmin"
)

const (
	srcAdvice = "table statistics"
	// adviceBudget covers all databases. DROP DATABASE waits only 5 s for other sessions.
	adviceBudget    = 3 * time.Second
	maxListedAdvice = 3

	busiestDatabasesSQL = `SELECT datname::text FROM pg_database WHERE NOT pg_is_in_recovery() AND NOT datistemplate AND ` +
		pgsession.Connectable + ` ORDER BY pg_stat_get_db_tuples_updated(oid) + pg_stat_get_db_tuples_deleted(oid) DESC`
)

// Advice is the routine maintenance that the primary's databases need.
type Advice struct {
	Items      []schemacheck.Advice `json:"items,omitempty"`      // the weightiest first
	Unexamined int                  `json:"unexamined,omitempty"` // databases
}

var adviceChecks = []Check{
	{
		ID: "bloat", Group: "PostgreSQL", Subject: "heavily bloated tables", needs: []string{srcAdvice}, dataOnly: true,
		Impact: "Empty space slows scans and backups. VACUUM FULL frees it, but locks the table while it rewrites it.",
		Remedy: "Run VACUUM FULL at a quiet time; it needs room for a copy of the rows. A table that will grow again reuses the space.",
		node: func(_ *Observation, f *Facts) verdict {
			return combine(f.Advice.about(schemacheck.Bloat), f.Advice.coverage())
		},
	},
	{
		ID: "vacuum-backlog", Group: "PostgreSQL", Subject: "that autovacuum keeps up", needs: []string{srcAdvice}, dataOnly: true,
		Impact: "Dead rows slow queries, and the table grows until they are removed.",
		Remedy: "End old transactions, and run VACUUM. If the backlog returns, enable autovacuum for the table, or raise " +
			"autovacuum_vacuum_cost_limit.",
		node: func(_ *Observation, f *Facts) verdict { return f.Advice.about(schemacheck.VacuumBacklog) },
	},
	{
		ID: "duplicate-indexes", Group: "PostgreSQL", Subject: "duplicate indexes", needs: []string{srcAdvice}, dataOnly: true,
		Impact: "A duplicate index slows writes and takes space, but speeds up no query.",
		Remedy: "Drop it with DROP INDEX CONCURRENTLY, and remove it from the application's migrations.",
		node:   func(_ *Observation, f *Facts) verdict { return f.Advice.about(schemacheck.DuplicateIndex) },
	},
}

// about lists the weightiest advice on a topic, with the command for the first.
func (a Advice) about(topic schemacheck.Topic) verdict {
	var notes []verdict
	for _, item := range a.Items {
		if item.Topic == topic && len(notes) < maxListedAdvice {
			command := sqladmin.PsqlCommand(item.Database, item.SQL)
			notes = append(notes, note(api.Printable("in database "+item.Database+", "+item.Text), api.Printable(command)))
		}
	}
	return combine(notes...)
}

func (a Advice) coverage() verdict {
	if a.Unexamined == 0 {
		return verdict{}
	}
	return note(fmt.Sprintf("databases not examined for bloat, dead rows and duplicate indexes: %d", a.Unexamined), "pgha help schema")
}

// readAdvice runs only on demand, so that an idle cluster pays nothing. It never fails, because advice must not change doctor's exit
// status; readPostgres reports a server that does not answer.
func readAdvice(ctx context.Context, s *localNode) (applyFunc, error) {
	ctx, cancel := context.WithTimeout(ctx, adviceBudget)
	defer cancel()
	server := pgsession.Local{SocketDir: s.paths.PostgresSocket(), Port: s.cfg.Ports.Postgres, User: patroni.Superuser,
		Timeout: adviceBudget}
	connect := func(ctx context.Context, database string) (*pgx.Conn, error) {
		return server.Open(ctx, database, map[string]string{"default_transaction_read_only": "on"})
	}
	var names []string
	_ = pgsession.InDatabase(ctx, connect, "postgres", func(conn *pgx.Conn) (err error) {
		rows, _ := conn.Query(ctx, busiestDatabasesSQL) // CollectRows returns the error
		names, err = pgx.CollectRows(rows, pgx.RowTo[string])
		return err
	})
	var advice Advice
	for _, name := range names {
		err := pgsession.InDatabase(ctx, connect, name, func(conn *pgx.Conn) error {
			items, err := schemacheck.ReadAdvice(ctx, conn, schemacheck.DefaultLimits)
			advice.Items = append(advice.Items, items...)
			return err
		})
		if err != nil {
			advice.Unexamined++
		}
	}
	slices.SortStableFunc(advice.Items, func(a, b schemacheck.Advice) int { return cmp.Compare(b.Weight, a.Weight) })
	return func(f *Facts) { f.Advice = advice }, nil
}
