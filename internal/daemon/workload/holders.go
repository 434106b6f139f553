package workload

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/pg/activity"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/sqladmin"
)

// The kinds of holders, as the queries return them.
const (
	kindSession   = "session"
	kindReader    = "reader"
	kindPrepared  = "prepared"
	kindSlot      = "slot"
	kindReplica   = "replica"
	kindTemporary = "temporary"
)

// holder keeps vacuum from removing or freezing rows.
type holder struct {
	Kind string
	PID  int // of a slot: its consumer, or 0
	// The Name of a session is the first word of its application_name, whose rest often has a process ID.
	Name, User, Database string
	// Position changes whenever the holder advances.
	Position string
	Age      int64 // in transactions
	// IsWriter is set if Age is that of the holder's own transaction ID.
	IsWriter bool
}

const (
	// A replica reports only its readers: its slots and prepared transactions are copies. One vacuum does not hold back another.
	holdersSQL = `
SELECT CASE WHEN pg_is_in_recovery() THEN 'reader' ELSE 'session' END, pid, substring(application_name FROM '^[A-Za-z_]*'),
       coalesce(usename, '')::text, datname::text,
       concat(xact_start, coalesce(backend_xid, backend_xmin)), greatest(age(backend_xid), age(backend_xmin)),
       coalesce(age(backend_xid) >= coalesce(age(backend_xmin), 0), false)
  FROM pg_stat_activity
 WHERE coalesce(backend_xid, backend_xmin) IS NOT NULL AND datname IS NOT NULL AND pid <> pg_backend_pid()
   AND backend_type NOT IN ('autovacuum worker', 'parallel worker') AND pid NOT IN (SELECT pid FROM pg_stat_get_progress_info('VACUUM'))
   AND (NOT pg_is_in_recovery() OR current_setting('hot_standby_feedback')::bool)
 UNION ALL
SELECT 'prepared', 0, gid, coalesce(owner, '')::text, database::text, transaction::text, age(transaction), true
  FROM pg_prepared_xacts WHERE NOT pg_is_in_recovery()
 UNION ALL
SELECT CASE WHEN a.pid IS NULL THEN 'slot' ELSE 'replica' END, coalesce(active_pid, 0), coalesce(a.application_name, slot_name::text), '',
       coalesce(database, '')::text, concat(s.xmin, '/', catalog_xmin), greatest(age(s.xmin), age(catalog_xmin)), false
  FROM pg_replication_slots s
  LEFT JOIN pg_stat_activity a ON a.pid = active_pid AND slot_type = 'physical' AND usename = '` + patroni.ReplicationUser + `'
 WHERE coalesce(s.xmin, catalog_xmin) IS NOT NULL AND NOT pg_is_in_recovery()
 ORDER BY 7 DESC, 1 DESC, 6`

	// Only its own session can vacuum a temporary table, so those come first. A TOAST table counts for its owner.
	oldTablesSQL = `
SELECT CASE WHEN c.relpersistence = 't' THEN 'temporary' ELSE '' END, 0, c.oid::regclass::text, pg_get_userbyid(c.relowner)::text,
       '', '', age, false
  FROM pg_class c LEFT JOIN pg_class t ON t.oid = c.reltoastrelid,
       greatest(age(c.relfrozenxid), age(t.relfrozenxid), mxid_age(c.relminmxid)) AS age
 WHERE c.relkind IN ('r', 'm') AND c.relfrozenxid <> '0' AND age > $1 ORDER BY 1 DESC, age DESC, 3 LIMIT $2`
)

// holders lists the transactions and slots that hold back vacuum, the oldest first.
func (s server) holders(ctx context.Context) ([]holder, error) {
	all, err := queryRows[holder](ctx, s, holdersSQL)
	if err != nil {
		return nil, fmt.Errorf("find what holds back vacuum: %w", err)
	}
	// Every snapshot and slot reaches back to the oldest open writer, which alone is to blame.
	writers := map[int64]bool{}
	for _, h := range all {
		writers[h.Age] = writers[h.Age] || h.IsWriter
	}
	return slices.DeleteFunc(all, func(h holder) bool { return writers[h.Age] && !h.IsWriter }), nil
}

// oldTables lists a few tables above an age. Only the temporary ones have a kind.
func (s server) oldTables(ctx context.Context, database string, age int64) (tables []holder, err error) {
	err = s.visit(ctx, database, func(ctx context.Context, conn *pgx.Conn) (err error) {
		rows, _ := conn.Query(ctx, oldTablesSQL, age, maxFindings) // CollectRows returns the error
		tables, err = pgx.CollectRows(rows, pgx.RowToStructByPos[holder])
		return err
	})
	for i := range tables {
		tables[i].Database = database // the server would convert the name from an encoding that it may not have
	}
	return tables, err
}

// subject stays the same when the holder returns in another session.
func (h holder) subject() string {
	switch h.Kind {
	case kindSession, kindReader:
		return api.Clip(h.Kind + " " + h.User + "@" + h.Database + api.Paren(h.Name))
	case kindTemporary:
		_, table, _ := strings.Cut(h.Name, ".") // the schema has the session's number
		return api.Clip(h.Kind + " " + h.Database + "." + table)
	}
	return api.Clip(h.Kind + " " + h.Name)
}

// involved names a session or a prepared transaction for [api.Condition.Involved]. It returns "" for other holders.
func (h holder) involved() string {
	switch h.Kind {
	case kindSession, kindReader:
		return api.SessionHolder(h.PID)
	case kindPrepared:
		return api.PreparedHolder(h.Name)
	}
	return ""
}

func (h holder) describe() string {
	owner := fmt.Sprintf("of user %q in database %q", h.User, h.Database)
	switch h.Kind {
	case kindSession:
		return fmt.Sprintf("a transaction in session %d %s", h.PID, owner)
	case kindReader:
		return fmt.Sprintf("a reader on the replica, in session %d %s,", h.PID, owner)
	case kindPrepared:
		return fmt.Sprintf("the prepared transaction %q %s", h.Name, owner)
	case kindSlot:
		return "the replication slot " + h.Name + api.Paren(api.Printable(h.Database))
	case kindReplica:
		return "the replica " + h.Name
	default:
		return "the temporary table " + api.Printable(h.Name) + " " + owner
	}
}

// holderRemedy says how to remove a holder. It ends with a command, which changes nothing that a client still uses.
func (s server) holderRemedy(ctx context.Context, h holder) string {
	list := "pgha top --once --node " + s.node
	switch h.Kind {
	case kindSession, kindReader:
		all, _ := s.sessions(ctx) // after an error, no session is known to be expendable
		session, err := activity.Find(all, h.PID, time.Time{})
		if err != nil {
			return "see what the session does: " + list + " --all"
		}
		return sessionRemedy(s.node, session)
	case kindPrepared:
		return rollbackRemedy(h.Database, h.Name)
	case kindSlot:
		if h.PID != 0 {
			return fmt.Sprintf("restart its consumer, which would need a new copy without the slot; it has session %d: %s", h.PID, list)
		}
		return "restart its consumer, or drop the slot, after which the consumer needs a new copy: " +
			sqladmin.PsqlCommand("postgres", "SELECT pg_drop_replication_slot("+quoteLiteral(h.Name)+")")
	case kindReplica:
		return "find its oldest transaction: pgha top --once --node " + h.Name
	default: // its session is alive, because autovacuum drops the temporary tables of others
		return "reconnect that application, which deletes the table with its rows; to list the sessions: " + list
	}
}
