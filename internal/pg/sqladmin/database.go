package sqladmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/base/remedy"
)

// Dial connects to a database on the primary as the superuser. Functions that take a Dial close the connections they open.
type Dial func(ctx context.Context, database string) (*pgx.Conn, error)

// maintenanceDB always exists.
const maintenanceDB = "postgres"

// Refusal is an error that tells the operator why a request was rejected. Nothing was changed.
type Refusal struct{ Message string }

// Error implements error.
func (r *Refusal) Error() string { return r.Message }

func refuse(format string, args ...any) error { return &Refusal{fmt.Sprintf(format, args...)} }

func refuseInvalid(database string) error {
	return refuse("the database %q is invalid, because DROP DATABASE was interrupted: run pgha db drop %s", database, remedy.Quote(database))
}

// withConn runs f on a new connection to database.
func (dial Dial) withConn(ctx context.Context, database string, f func(*pgx.Conn) error) error {
	conn, err := dial(ctx, database)
	if err != nil {
		return fmt.Errorf("connect to database %s: %w", database, err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return f(conn)
}

// DefaultSearchPath prefixes a statement that may fire event triggers, which expect the default search path. The statement itself
// must use no operator that another role could have defined.
const DefaultSearchPath = "SET LOCAL search_path TO DEFAULT; "

// monitorMark is the comment on a monitoring user. Other members of pg_monitor get no access to new databases.
const monitorMark = "'monitors all databases; created by pgha'"

// admitMonitorsSQL lets monitoring users connect to databases. The caller appends a condition.
const admitMonitorsSQL = `SELECT format('GRANT CONNECT ON DATABASE %I TO %I', datname, rolname) FROM pg_database, pg_roles r
WHERE shobj_description(r.oid, 'pg_authid') = ` + monitorMark + ` AND NOT datistemplate AND NOT (` + pgsession.Invalid + `) AND `

// Database is an entry of [Databases].
type Database struct {
	Name        string `json:"name"`
	Owner       string `json:"owner"`
	Bytes       int64  `json:"bytes"`
	Connections int    `json:"connections"` // currently open
	// Public is set if every user of the cluster may connect.
	Public bool `json:"public,omitempty"`
	// Invalid is set if a drop was interrupted, so the data is already lost.
	Invalid bool `json:"invalid,omitempty"`
}

// Databases lists the non-template databases, sorted by name.
func Databases(ctx context.Context, dial Dial) (out []Database, err error) {
	err = dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		rows, _ := conn.Query(ctx, `
SELECT d.datname, pg_get_userbyid(d.datdba), pg_database_size(d.oid),
  (SELECT count(*)::int FROM pg_stat_activity a WHERE a.datid = d.oid AND a.pid <> pg_backend_pid()),
  EXISTS (SELECT FROM aclexplode(coalesce(d.datacl, acldefault('d', d.datdba))) x WHERE x.grantee = 0 AND x.privilege_type = 'CONNECT'),
  `+pgsession.Invalid+`
FROM pg_database d WHERE NOT d.datistemplate ORDER BY 1`)
		if out, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Database]); err != nil { // also the error of Query
			return fmt.Errorf("list databases: %w", err)
		}
		return nil
	})
	return out, err
}

// Size returns the size in bytes of a full copy of the server, including WAL.
func Size(ctx context.Context, conn *pgx.Conn) (bytes int64, err error) {
	err = conn.QueryRow(ctx, `
SELECT (SELECT coalesce(sum(pg_tablespace_size(oid)), 0) FROM pg_tablespace)::bigint
     + (SELECT coalesce(sum(size), 0) FROM pg_ls_waldir())::bigint`).Scan(&bytes)
	if err != nil {
		return 0, fmt.Errorf("read the size of the databases: %w", err)
	}
	return bytes, nil
}

const undoTimeout = 10 * time.Second

// Droppable describes a database that [CanDropDatabase] has accepted.
type Droppable struct {
	Database
	// StopsCron is set if the drop ends a scheduler of pg_cron before 1.6, which starts again only with the server.
	StopsCron bool

	dial  Dial
	oid   uint32
	limit int
}

// Reopen returns the statement that lets clients in again after [Droppable.Drop] has locked them out.
func (d Droppable) Reopen() string {
	return fmt.Sprintf("ALTER DATABASE %s CONNECTION LIMIT %d", quoteIdent(d.Name), cmp.Or(d.limit, -1)) // 0 after an interrupted drop
}

// HasLimit reports whether the database has a connection limit of its own.
func (d Droppable) HasLimit() bool { return d.limit > 0 }

// CanDropDatabase describes a database, or returns a [Refusal] if it must not or cannot be dropped.
func CanDropDatabase(ctx context.Context, dial Dial, name string) (d Droppable, err error) {
	if err := checkLength("database", name); err != nil {
		return d, &Refusal{err.Error()}
	}
	d.dial = dial
	err = dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		var template bool
		var blocker string
		err := conn.QueryRow(ctx, `SELECT oid, datname, pg_get_userbyid(datdba), coalesce(pg_database_size(oid), 0), datconnlimit, datistemplate,
	`+pgsession.Invalid+`, (SELECT count(*)::int FROM pg_stat_activity WHERE datid = d.oid AND backend_type = 'client backend'), coalesce(
	(SELECT format('the subscription %I: drop it first, or end its import with pgha import abort', min(subname::text))
		FROM pg_subscription WHERE subdbid = d.oid HAVING count(*) > 0),
	(SELECT format('the active slot %I: stop its consumer first', slot_name) FROM pg_replication_slots WHERE datoid = d.oid AND active LIMIT 1),
	(SELECT format('the prepared transaction %L: commit it or roll it back first', gid) FROM pg_prepared_xacts WHERE database = datname LIMIT 1), ''),
	EXISTS (SELECT FROM pg_available_extensions WHERE name = 'pg_cron' AND default_version ~ '^1\.[0-5]\M'
		AND datname = (SELECT setting FROM pg_settings WHERE name = 'cron.database_name'))
FROM pg_database d WHERE datname = $1`, name).
			Scan(&d.oid, &d.Name, &d.Owner, &d.Bytes, &d.limit, &template, &d.Invalid, &d.Connections, &blocker, &d.StopsCron)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return refuse("there is no database %q: see pgha db list", name)
		case err != nil:
			return fmt.Errorf("look up database %s: %w", name, err)
		case template || name == maintenanceDB || name == "template0" || name == "template1":
			return refuse("%q is a template or the database that pgha works in, and must stay: see pgha db list", name)
		case blocker != "":
			return refuse("the database %q has %s", name, blocker)
		}
		return nil
	})
	return d, err
}

// Drop locks clients out of a database and ends their sessions, so that save sees their last commit. It then drops the database.
// If save fails, clients are let in again. A connection limit does the locking, because superusers must be able to read a restored copy.
func (d Droppable) Drop(ctx context.Context, save func() error) error {
	return d.dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		if !d.Invalid {
			if _, err := conn.Exec(ctx, "ALTER DATABASE "+quoteIdent(d.Name)+" CONNECTION LIMIT 0"); err != nil {
				return fmt.Errorf("lock clients out of database %s: %w", d.Name, err)
			}
			// A session that ends by itself at this moment counts as a failure, and DROP DATABASE ends any that remain.
			_ = terminateSessions(ctx, conn, "datid", d.oid)
			if err := save(); err != nil {
				undoCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
				defer cancel()
				if _, undoErr := conn.Exec(undoCtx, d.Reopen()); undoErr != nil {
					return errors.Join(err, undoErr)
				}
				return refuse("the database %q was not dropped, and accepts clients again: %v", d.Name, err)
			}
		}
		if _, err := conn.Exec(ctx, "DROP DATABASE "+quoteIdent(d.Name)+" WITH (FORCE)"); err != nil {
			return fmt.Errorf("drop database %s: %w", d.Name, err)
		}
		return nil
	})
}
