package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// externalState describes how a recovery affects publishers, consumers of logical slots and other servers.
type externalState struct {
	rewound bool     // commits may be missing, so a publisher's slot can be ahead of its subscription
	staging bool     // the data is a copy of a cluster that still runs
	slots   []string // the logical slots of the replaced data
}

// reconcileExternal prevents restored data from resuming replication at a wrong position, and isolates a staging copy. It runs
// after recovery has ended and is idempotent. The notes are for the operator.
func (s *scratchServer) reconcileExternal(ctx context.Context) (notes []string, err error) {
	if notes, err = s.exportUnlogged(ctx); err != nil {
		return nil, err
	}
	if s.external.staging {
		return s.isolateStaging(ctx)
	}
	err = s.runMaintenanceTx(ctx, "postgres", func(tx pgx.Tx) error {
		gaps, err := recordGaps(ctx, tx, s.external)
		notes = append(notes, gaps.warnings()...)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("stop logical replication in the restored data: %w", err)
	}
	return notes, nil
}

// runMaintenanceTx runs a transaction that fires no ordinary trigger and does not wait indefinitely for a prepared transaction.
func (s *scratchServer) runMaintenanceTx(ctx context.Context, database string, do func(pgx.Tx) error) error {
	return withDatabase(ctx, s.connect, database, func(conn *pgx.Conn) error {
		if _, err := conn.Exec(ctx, "SET session_replication_role = replica; SET lock_timeout = '30s'"); err != nil {
			return err
		}
		return pgx.BeginFunc(ctx, conn, do)
	})
}

type databaseConnector func(ctx context.Context, database string) (*pgx.Conn, error)

func withDatabase(ctx context.Context, connect databaseConnector, database string, do func(*pgx.Conn) error) error {
	conn, err := connect(ctx, database)
	if err == nil {
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
		err = do(conn)
	}
	if err != nil {
		return fmt.Errorf("database %s: %w", database, err)
	}
	return nil
}

// openDatabasesSQL omits databases whose DROP DATABASE was interrupted.
const openDatabasesSQL = "SELECT datname::text FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY 1"

// queryNames returns the single text column of a query.
func queryNames(ctx context.Context, conn *pgx.Conn, sql string) ([]string, error) {
	rows, _ := conn.Query(ctx, sql)
	return pgx.CollectRows(rows, pgx.RowTo[string]) // also returns the error of Query
}

// namesIn is queryNames in a session of its own.
func namesIn(ctx context.Context, connect databaseConnector, database, sql string) (names []string, err error) {
	err = withDatabase(ctx, connect, database, func(conn *pgx.Conn) error {
		names, err = queryNames(ctx, conn, sql)
		return err
	})
	return names, err
}

// maxListedNames limits the names in one message.
const maxListedNames = 20

func listNames(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if more := len(names) - maxListedNames; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedNames], ", "), more)
	}
	return strings.Join(names, ", ")
}
