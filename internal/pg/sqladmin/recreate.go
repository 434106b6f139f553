package sqladmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// Recreation brings a dropped database back from a restored copy of its cluster.
type Recreation struct {
	Name       string
	Copy, Live Dial
	// Transfer pipes pg_dump of the copy's database into pg_restore on the live server. With create, pg_restore creates the database.
	Transfer func(ctx context.Context, create bool, dumpArgs ...string) error
}

// CanRecreate returns a [Refusal] unless the name of a database is free.
func CanRecreate(ctx context.Context, live Dial, name string) error {
	if err := checkLength("database", name); err != nil {
		return &Refusal{err.Error()}
	}
	return live.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		var exists bool
		err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_database WHERE datname = $1)", name).Scan(&exists)
		if err != nil || !exists {
			return err
		}
		return refuse("the database %q exists, and is never overwritten: rename or drop it first, or restore single tables with --table", name)
	})
}

// original is what a dump of a database needs or omits.
type original struct {
	limit    int
	roles    []string // that the dump names
	repairs  []string // statements for the objects of extensions, which are created with their defaults
	views    []string // the populated materialized views
	hasJobs  bool
	alterJob bool
}

const originalSQL = `SELECT datconnlimit,
	ARRAY(SELECT rolname::text FROM pg_roles WHERE oid IN (SELECT setrole FROM pg_db_role_setting WHERE setdatabase = d.oid
		UNION SELECT refobjid FROM pg_shdepend WHERE dbid = d.oid OR (classid, objid) = (d.tableoid, d.oid))),
	ARRAY(SELECT format('ALTER TABLE IF EXISTS %s DISABLE ROW LEVEL SECURITY', c.oid::regclass) FROM pg_extension
		JOIN pg_class c ON c.oid = ANY (extconfig) WHERE NOT relrowsecurity AND c.oid IN (SELECT polrelid FROM pg_policy)),
	ARRAY(SELECT oid::regclass::text FROM pg_class WHERE relkind = 'm' AND relispopulated ORDER BY pg_class.oid),
	cron, cron AND EXISTS (SELECT FROM pg_proc WHERE oid = to_regproc('cron.alter_job') AND has_function_privilege('pg_database_owner', oid, 'EXECUTE'))
FROM pg_database d, (SELECT EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_cron')) e(cron) WHERE datname = current_database()`

// Run creates and fills the database, and admits clients only when it is complete. It returns notes for the operator.
func (r Recreation) Run(ctx context.Context) (notes []string, err error) {
	if err := CanRecreate(ctx, r.Live, r.Name); err != nil {
		return nil, err
	}
	var o original
	err = r.Copy.withConn(ctx, r.Name, func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, originalSQL).Scan(&o.limit, &o.roles, &o.repairs, &o.views, &o.hasJobs, &o.alterJob)
	})
	if pgsession.IsGone(err) {
		return nil, refuse("there was no usable database %q at that time: see pgha restore find", r.Name)
	}
	if err != nil {
		return nil, err
	}
	standIns, err := r.createMissingRoles(ctx, o.roles)
	if err != nil {
		return nil, err
	}
	if err := r.load(ctx, o); err != nil {
		return nil, err
	}
	err = r.Live.withConn(ctx, r.Name, func(conn *pgx.Conn) error {
		if o.alterJob {
			o.repairs = append(o.repairs, AllowAlterJobSQL)
		}
		notes = refreshViews(ctx, conn, o.views)
		return execAll(ctx, conn, o.repairs...)
	})
	if err == nil && o.hasJobs {
		err = r.Transfer(ctx, false, "--data-only", "--table=cron.job")
	}
	if err != nil {
		return nil, err
	}
	for _, name := range standIns {
		note := fmt.Sprintf("the user %s no longer exists, so its privileges were left out", name)
		if err := DropUser(ctx, r.Live, name); err != nil {
			note = fmt.Sprintf("the user %s was created again without a login (%v). To let it in, run ALTER ROLE %s LOGIN and pgha user passwd",
				name, err, quoteIdent(name))
		}
		notes = append(notes, note)
	}
	return notes, r.Live.limitConnections(ctx, r.Name, cmp.Or(o.limit, -1)) // 0 at the restore point of a drop
}

func (dial Dial) limitConnections(ctx context.Context, database string, limit int) error {
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, fmt.Sprintf("ALTER DATABASE %s CONNECTION LIMIT %d", quoteIdent(database), limit))
		return err
	})
}

// createMissingRoles creates those of the roles that were dropped after the database, without any rights, and returns them.
func (r Recreation) createMissingRoles(ctx context.Context, roles []string) (missing []string, err error) {
	err = r.Live.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		missing, err = queryStrings(ctx, conn, "SELECT unnest($1::text[]) EXCEPT SELECT rolname::text FROM pg_roles ORDER BY 1", roles)
		if err != nil {
			return err
		}
		return ExecListed(ctx, conn, "SELECT format('CREATE ROLE %I', unnest($1::text[]))", missing)
	})
	return missing, err
}

// load creates the database with all but its jobs and the rows of its materialized views.
func (r Recreation) load(ctx context.Context, o original) (err error) {
	// The new database gets the copy's limit, which keeps clients away from incomplete data.
	if err := r.Copy.limitConnections(ctx, r.Name, 0); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Copy.limitConnections(context.WithoutCancel(ctx), r.Name, o.limit)) }()
	args := []string{"--exclude-schema=pgha_pooler"} // of pgha 0.4 and earlier
	if o.hasJobs {
		args = append(args, "--exclude-table-data=cron.job") // the limit does not stop jobs, so they come last
	}
	for _, view := range o.views {
		args = append(args, "--exclude-table-data="+view)
	}
	return r.transferWithPaths(ctx, args)
}

// refreshViews fills materialized views as their owners would, and returns a note for each that stays empty. pg_restore would fail
// altogether at a view that needs row security, the database's search path or an absent foreign server.
func refreshViews(ctx context.Context, conn *pgx.Conn, views []string) (notes []string) {
	var failed []string
	for _, view := range views {
		if err := pgsession.ExecInDialect(ctx, conn, "REFRESH MATERIALIZED VIEW "+view); err != nil {
			failed = append(failed, view)
			notes = append(notes, fmt.Sprintf("the materialized view %s is unusable until you refresh it: %v", view, err))
		}
	}
	if len(failed) == len(views) {
		return notes
	}
	return refreshViews(ctx, conn, failed) // they may read a view that is filled by now
}
