// Package extension adds PostgreSQL extensions to a database for its owner, and lists, updates and drops them. It grants no right that
// amounts to superuser access, and runs no user's code as the superuser. Every step can be repeated.
package extension

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
)

// installTask installs a package, unless that would upgrade the server.
var installTask = node.Task[api.ExtensionRequest, node.None]{Name: "install-extension", Timeout: programs.PackagesTimeout}

func refuse(format string, args ...any) error {
	return cluster.Errorf(cluster.CodeConflict, format, args...)
}

var nameRE = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_-]{0,62}$`)

func checkNames(in api.ExtensionRequest) error {
	if !nameRE.MatchString(in.Name) || !nameRE.MatchString(cmp.Or(in.Schema, "public")) {
		return cluster.Errorf(cluster.CodeBadRequest, "the name of an extension or a schema has 1 to 63 letters, digits, _ and -")
	}
	return nil
}

// checkRequest has the checks of an addition or an update that need no database session.
func checkRequest(n *node.Node, in api.ExtensionRequest) error {
	return cmp.Or(checkNames(in), refuseSuperuserOnly(in.Name), node.RequireOneVersion(n.World().Members))
}

// onPrimary calls do with a session in a database. It adds PostgreSQL's details to an error, such as the dependent objects.
func onPrimary(ctx context.Context, n *node.Node, database string, do func(*pgx.Conn) error) error {
	found := false // stays false if InDatabase skips a database that is missing or accepts no connections
	err := pgsession.InDatabase(ctx, n.ConnectPrimary, database, func(conn *pgx.Conn) error {
		found = hasDatabase(ctx, conn, database)
		if !found {
			return nil
		}
		return do(conn)
	})
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Detail != "" {
		return refuse("%v\n%s", err, pg.Detail)
	}
	if err == nil && !found {
		return refuse("database %q does not exist or accepts no connections: see pgha db list", database)
	}
	return err
}

// hasDatabase reports whether a database has exactly this name. A successful connection does not prove that: the server truncates a
// long name, and may then connect to another database.
func hasDatabase(ctx context.Context, conn *pgx.Conn, name string) bool {
	return conn.QueryRow(ctx, "SELECT FROM pg_database WHERE datname::text = $1", name).Scan() == nil
}

// installedSQL returns an api.Extension for each extension in the session's database.
const installedSQL = `
SELECT current_database(), extname, extversion, nspname, ` + updateSQL + `
FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace
WHERE extname <> 'plpgsql'
ORDER BY extname`

// list returns the extensions of the requested database, or of all databases.
func list(ctx context.Context, n *node.Node, _ *ops.Run, in api.ExtensionRequest) (all []api.Extension, err error) {
	all = []api.Extension{}
	read := func(_ string, conn *pgx.Conn) error {
		rows, _ := conn.Query(ctx, installedSQL)
		all, err = pgx.AppendRows(all, rows, pgx.RowToStructByPos[api.Extension]) // also returns the error of Query
		return err
	}
	if in.Database == "" {
		err = pgsession.ForEachDatabase(ctx, n.ConnectPrimary, read)
	} else {
		err = onPrimary(ctx, n, in.Database, func(conn *pgx.Conn) error { return read(in.Database, conn) })
	}
	return all, err
}

// dependentsSQL predicts a drop of the extension $1 from the catalog, because a trial DROP would lock every affected object. It returns
// one row with two arrays, or no row if there is no such extension. In pg_depend, deptype 'n' marks an object that makes a drop
// without CASCADE fail. An object with any other deptype is dropped together with the one on which it depends.
const dependentsSQL = `
WITH RECURSIVE dropped(class, id) AS (
    -- the extension
    SELECT tableoid, oid FROM pg_extension WHERE extname = $1 AND extname <> 'plpgsql'
  UNION
    -- the whole objects (not columns) that are dropped with it
    SELECT classid, objid
    FROM dropped JOIN pg_depend ON (refclassid, refobjid) = (class, id)
    WHERE deptype <> 'n' AND objsubid = 0
)
SELECT
  -- the ordinary and partitioned tables among them
  ARRAY(SELECT oid::regclass::text
        FROM pg_class
        WHERE (tableoid, oid) IN (SELECT class, id FROM dropped) AND relkind IN ('r', 'p')
        ORDER BY 1),
  -- the other objects that depend on them, and so prevent the drop
  ARRAY(SELECT DISTINCT pg_describe_object(classid, objid, objsubid)
        FROM dropped JOIN pg_depend ON (refclassid, refobjid) = (class, id)
        WHERE deptype = 'n' AND (classid, objid) NOT IN (SELECT class, id FROM dropped)
        ORDER BY 1)
WHERE EXISTS (SELECT FROM dropped)`

// inspectDrop returns the tables that a drop of the extension would delete. It refuses the drop if other objects depend on the extension.
func inspectDrop(ctx context.Context, conn *pgx.Conn, in api.ExtensionRequest) (tables []string, err error) {
	if err := checkNames(in); err != nil {
		return nil, err
	}
	var dependents []string
	err = conn.QueryRow(ctx, dependentsSQL, in.Name).Scan(&tables, &dependents)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil, refuse("database %s has no extension %s that can be dropped: see pgha db extension list", in.Database, in.Name)
	case len(dependents) > 0:
		return nil, refuse("%s is in use, so nothing was dropped. Drop these objects first:\n%s", in.Name, listObjects(dependents))
	}
	return tables, err
}

func dropExtension(ctx context.Context, conn *pgx.Conn, in api.ExtensionRequest) error {
	if _, err := inspectDrop(ctx, conn, in); err != nil {
		return err
	}
	_, err := conn.Exec(ctx, "BEGIN;"+limitLockWaits+"; DROP EXTENSION "+quote(in.Name)+" RESTRICT; COMMIT")
	return err
}

func planDrop(ctx context.Context, n *node.Node, in api.ExtensionRequest) (api.Plan, error) {
	var tables []string
	err := onPrimary(ctx, n, in.Database, func(conn *pgx.Conn) (err error) {
		tables, err = inspectDrop(ctx, conn, in)
		return err
	})
	p := api.Plan{Title: fmt.Sprintf("Drop the extension %s from the database %s", in.Name, in.Database),
		Steps: []string{"Its functions, types and views are deleted. Its package and its settings stay."}}
	if len(tables) > 0 {
		p.Warning = "These tables are deleted with all their rows: " + strings.Join(tables, ", ") + "."
	}
	return p, err
}

func drop(ctx context.Context, n *node.Node, r *ops.Run, in api.ExtensionRequest) (api.ExtensionRequest, error) {
	if err := onPrimary(ctx, n, in.Database, func(conn *pgx.Conn) error { return dropExtension(ctx, conn, in) }); err != nil {
		return in, err
	}
	r.Report("extension %s was dropped from database %s", in.Name, in.Database)
	n.Event(api.EventConfig, "", r.Actor(), "extension %s was dropped from database %s", in.Name, in.Database)
	return in, nil
}
