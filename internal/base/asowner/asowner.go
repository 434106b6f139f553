// Package asowner runs statements on users' objects with the rights of their owner, inside a superuser's transaction.
//
// Any statement on a table can call its owner's functions: the planner evaluates index expressions, and the parser checks domains.
// SET ROLE is no protection, because a function can reset it. A SECURITY DEFINER function is none either, because it can leave
// settings, prepared statements and deferred triggers behind for the superuser.
//
// PostgreSQL refreshes a materialized view as its owner, in a security-restricted operation that closes all these routes. A
// [Runner] therefore executes each statement while it refreshes a view of its own. Other sessions never see its objects.
package asowner

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Runner runs statements as other roles. Roles and other names are passed quoted for SQL.
type Runner struct {
	// UsersPath gives queries the database's search path, which the owner's functions may expect.
	UsersPath bool

	conn *pgx.Conn
	name string // of the schema with the helper objects, and of the role that owns them
	role string // the current owner of the view
}

// A role of their own keeps the superuser's default privileges away from the helper objects: a user with the TRIGGER privilege
// could make the superuser run code. pg_temp comes last, because a statement can create types there.
const setUpSQL = `SET LOCAL search_path = pg_catalog, pg_temp;
CREATE ROLE %[1]s; CREATE SCHEMA %[1]s AUTHORIZATION %[1]s; SET LOCAL ROLE %[1]s;
CREATE UNLOGGED TABLE %[1]s.call AS SELECT ''::text AS statement, false AS is_query, NULL::json AS result;
CREATE FUNCTION %[1]s.run() RETURNS boolean LANGUAGE plpgsql AS $$DECLARE c record; BEGIN
	SELECT * INTO c FROM %[1]s.call;
	IF c.is_query THEN EXECUTE c.statement INTO c.result; UPDATE %[1]s.call SET result = c.result; ELSE EXECUTE c.statement; END IF;
	RETURN true;
END$$;
CREATE MATERIALIZED VIEW %[1]s.runner AS SELECT %[1]s.run() WITH NO DATA;
GRANT USAGE ON SCHEMA %[1]s TO PUBLIC; GRANT SELECT, UPDATE (result) ON %[1]s.call TO PUBLIC;
SET LOCAL ROLE NONE`

// Begin prepares the open transaction of a superuser. Call [Runner.End] before a commit; a rollback needs no call.
func Begin(ctx context.Context, conn *pgx.Conn) (*Runner, error) {
	r := &Runner{conn: conn, name: "pgha_run_" + strings.ToLower(rand.Text())}
	if err := r.changeHelpers(ctx, fmt.Sprintf(setUpSQL, r.name)); err != nil {
		return nil, fmt.Errorf("prepare to act as the owner: %w", err)
	}
	return r, nil
}

// End removes the helper objects, and the temporary types with which a statement could hide built-in ones from the session.
func (r *Runner) End(ctx context.Context) error {
	return r.changeHelpers(ctx, fmt.Sprintf("DROP SCHEMA %[1]s CASCADE; DROP ROLE %[1]s; DISCARD TEMP", r.name))
}

// changeHelpers runs sql without event triggers, which would record or reject objects that the database never keeps.
func (r *Runner) changeHelpers(ctx context.Context, sql string) error {
	var before string
	if err := r.conn.QueryRow(ctx, "SHOW session_replication_role").Scan(&before); err != nil {
		return err
	}
	const set = "SET LOCAL session_replication_role = "
	return r.conn.PgConn().Exec(ctx, set+"replica;"+sql+";"+set+before).Close()
}

// Exec runs one or more statements as role. The settings that they change end with the call.
func (r *Runner) Exec(ctx context.Context, role, sql string) error {
	return r.call(ctx, role, sql, false)
}

func (r *Runner) call(ctx context.Context, role, sql string, isQuery bool) error {
	if role != r.role {
		if err := r.changeHelpers(ctx, "ALTER MATERIALIZED VIEW "+r.name+".runner OWNER TO "+role); err != nil {
			return err
		}
		r.role = role
	}
	store := "UPDATE " + r.name + ".call SET statement = $1, is_query = $2"
	if _, err := r.conn.Exec(ctx, store, pgx.QueryExecModeExec, sql, isQuery); err != nil {
		return err
	}
	return r.conn.PgConn().Exec(ctx, "REFRESH MATERIALIZED VIEW "+r.name+".runner").Close()
}

// Query runs a query as role, and decodes its rows as a JSON array of objects into result. It fails if row-level security would
// hide rows.
func (r *Runner) Query(ctx context.Context, role, query string, result any) error {
	sql := "SET row_security = off; SELECT coalesce(pg_catalog.json_agg(q.*), '[]') FROM (" + query + ") q"
	if r.UsersPath {
		sql = "SET search_path TO DEFAULT; " + sql
	}
	if err := r.call(ctx, role, sql, true); err != nil {
		return err
	}
	return r.conn.QueryRow(ctx, "SELECT result FROM "+r.name+".call", pgx.QueryExecModeExec).Scan(result)
}

// InTransaction calls do in a transaction of its own, which is committed if do succeeds.
func InTransaction(ctx context.Context, conn *pgx.Conn, do func(*Runner) error) error {
	return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error {
		r, err := Begin(ctx, conn)
		if err != nil {
			return err
		}
		if err := do(r); err != nil {
			return err
		}
		return r.End(ctx)
	})
}

// OnTable calls do with the owner of a table. Meanwhile the owner sees all its rows, even under forced row-level security.
func (r *Runner) OnTable(ctx context.Context, table string, do func(owner string) error) error {
	var owner, schema string
	var filtered, lockedOut, revoked bool
	err := r.conn.QueryRow(ctx, `SELECT relowner::regrole::text, relnamespace::regnamespace::text,
		relrowsecurity AND relforcerowsecurity AND NOT rolbypassrls AND NOT rolsuper,
		NOT has_schema_privilege(relowner, relnamespace, 'USAGE'), NOT has_table_privilege(relowner, c.oid, 'SELECT')
		FROM pg_class c JOIN pg_roles r ON r.oid = relowner WHERE c.oid = $1::text::regclass`, table).
		Scan(&owner, &schema, &filtered, &lockedOut, &revoked)
	if err != nil {
		return err
	}
	var loan Loan
	if filtered {
		loan.AddBypassRLS(owner)
	}
	if lockedOut {
		loan.AddPrivilege("USAGE ON SCHEMA "+schema, owner)
	}
	if revoked {
		loan.AddPrivilege("SELECT ON "+table, owner)
	}
	return r.With(ctx, loan, func() error { return do(owner) })
}

// Read is [Runner.Query] as the owner of a table. It keeps no lock, and no change that the owner's functions make.
func (r *Runner) Read(ctx context.Context, table, query string, result any) error {
	if _, err := r.conn.Exec(ctx, "SAVEPOINT reading"); err != nil {
		return err
	}
	if err := r.OnTable(ctx, table, func(owner string) error { return r.Query(ctx, owner, query, result) }); err != nil {
		return err
	}
	r.role = ""
	_, err := r.conn.Exec(ctx, "ROLLBACK TO reading; RELEASE reading")
	return err
}

// Read is [Runner.Read] in a transaction of its own, with [Runner.UsersPath].
func Read[Row any](ctx context.Context, conn *pgx.Conn, table, query string) (rows []Row, err error) {
	err = InTransaction(ctx, conn, func(r *Runner) error {
		r.UsersPath = true
		return r.Read(ctx, table, query, &rows)
	})
	return rows, err
}

// Loan lists rights that a role lacks and needs for a few statements.
type Loan struct{ give, takeBack []string }

func (l *Loan) add(give, takeBack string) {
	l.give = append(l.give, give)
	l.takeBack = append(l.takeBack, takeBack)
}

// AddPrivilege adds a privilege such as "USAGE ON SCHEMA sales".
func (l *Loan) AddPrivilege(privilege, role string) {
	l.add("GRANT "+privilege+" TO "+role, "REVOKE "+privilege+" FROM "+role)
}

// AddBypassRLS adds the right to see the rows that row-level security hides.
func (l *Loan) AddBypassRLS(role string) {
	l.add("ALTER ROLE "+role+" BYPASSRLS", "ALTER ROLE "+role+" NOBYPASSRLS")
}

// With calls do while the loan applies. After an error, the caller must roll back.
func (r *Runner) With(ctx context.Context, l Loan, do func() error) error {
	if len(l.give) == 0 {
		return do()
	}
	if err := r.changeHelpers(ctx, strings.Join(l.give, ";")); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	return r.changeHelpers(ctx, strings.Join(l.takeBack, ";"))
}
