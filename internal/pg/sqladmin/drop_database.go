package sqladmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

const undoTimeout = 10 * time.Second

// Droppable describes a database that [CanDropDatabase] has accepted.
type Droppable struct {
	Database
	Invalid bool // an earlier drop was interrupted, so the data is already lost
	dial    Dial
	oid     uint32
	limit   int
}

// Reopen returns the statement that lets clients in again after [Droppable.Drop] has locked them out.
func (d Droppable) Reopen() string {
	return fmt.Sprintf("ALTER DATABASE %s CONNECTION LIMIT %d", quoteIdent(d.Name), cmp.Or(d.limit, -1)) // 0 after an interrupted drop
}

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
	(SELECT format('the prepared transaction %L: commit it or roll it back first', gid) FROM pg_prepared_xacts WHERE database = datname LIMIT 1), '')
FROM pg_database d WHERE datname = $1`, name).
			Scan(&d.oid, &d.Name, &d.Owner, &d.Bytes, &d.limit, &template, &d.Invalid, &d.Connections, &blocker)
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
