// Package extension adds PostgreSQL extensions to a database for its owner, and lists and drops them. It grants no right that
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

// Feature declares the operations on extensions. local is nil on a witness.
func Feature(n *node.Node, local *programs.Manager, runner *ops.Runner) ops.Feature {
	a := adder{runner}
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpExtensionAdd, ops.Lock|ops.DataNode|ops.Commit, a.plan, a.add),
			ops.Implement(api.OpExtensionDrop, ops.DataNode|ops.Commit, planDrop, drop),
			ops.Implement(api.OpExtensionList, ops.DataNode, ops.Shows[api.ExtensionRequest]("the extensions"), list),
		},
		Tasks: func() {
			installTask.Register(n, func(ctx context.Context, in api.ExtensionRequest) (node.None, error) {
				if _, err := cluster.ExtensionPackageSuffix(in.Package, n.Config.PGMajor()); err != nil {
					return node.None{}, err
				}
				return node.None{}, local.InstallExtension(context.WithoutCancel(ctx), in.Package) // dpkg must not be interrupted
			})
		},
	}
}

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

func connectToPrimary(n *node.Node) pgsession.Connector {
	return func(ctx context.Context, database string) (*pgx.Conn, error) {
		m, err := n.Primary(ctx)
		if err != nil {
			return nil, err
		}
		return n.ConnectPostgres(ctx, m, database)
	}
}

// onPrimary calls do with a session in a database. It adds PostgreSQL's details to an error, such as the dependent objects.
func onPrimary(ctx context.Context, n *node.Node, database string, do func(*pgx.Conn) error) error {
	found := false
	err := pgsession.InDatabase(ctx, connectToPrimary(n), database, func(conn *pgx.Conn) error {
		found = conn.QueryRow(ctx, "SELECT FROM pg_database WHERE datname::text = $1", database).Scan() == nil // the server shortens names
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

func list(ctx context.Context, n *node.Node, _ *ops.Run, in api.ExtensionRequest) (all []api.Extension, err error) {
	all = []api.Extension{}
	read := func(_ string, conn *pgx.Conn) error {
		rows, _ := conn.Query(ctx, `SELECT current_database(), extname, extversion, nspname
			FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace WHERE extname <> 'plpgsql' ORDER BY 2`)
		all, err = pgx.AppendRows(all, rows, pgx.RowToStructByPos[api.Extension]) // also returns the error of Query
		return err
	}
	if in.Database == "" {
		err = pgsession.ForEachDatabase(ctx, connectToPrimary(n), read)
	} else {
		err = onPrimary(ctx, n, in.Database, func(conn *pgx.Conn) error { return read(in.Database, conn) })
	}
	return all, err
}

// dropExtension drops an extension on which nothing depends, and returns its tables. end is COMMIT or ROLLBACK.
func dropExtension(ctx context.Context, n *node.Node, in api.ExtensionRequest, end string) (tables []string, err error) {
	if err := checkNames(in); err != nil {
		return nil, err
	}
	err = onPrimary(ctx, n, in.Database, func(conn *pgx.Conn) error {
		err := conn.QueryRow(ctx, `SELECT ARRAY(SELECT c.oid::regclass::text FROM pg_depend JOIN pg_class c ON (c.tableoid, c.oid) = (classid, objid)
			WHERE (refclassid, refobjid, deptype) = (e.tableoid, e.oid, 'e') AND relkind IN ('r', 'p') ORDER BY 1)
			FROM pg_extension e WHERE extname = $1 AND extname <> 'plpgsql'`, in.Name).Scan(&tables)
		if errors.Is(err, pgx.ErrNoRows) {
			return refuse("database %s has no extension %s that can be dropped: see pgha db extension list", in.Database, in.Name)
		}
		if err == nil {
			_, err = conn.Exec(ctx, "BEGIN;"+limitLockWaits+"; DROP EXTENSION "+quote(in.Name)+" RESTRICT;"+end)
		}
		if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "2BP01" { // dependent_objects_still_exist
			return refuse("%s is in use, so nothing was dropped. Drop these objects first:\n%s", in.Name, pg.Detail)
		}
		return err
	})
	return tables, err
}

func planDrop(ctx context.Context, n *node.Node, in api.ExtensionRequest) (api.Plan, error) {
	tables, err := dropExtension(ctx, n, in, "ROLLBACK")
	p := api.Plan{Title: fmt.Sprintf("Drop the extension %s from the database %s", in.Name, in.Database),
		Steps: []string{"Its functions, types and views are deleted. Its package and its settings stay."}}
	if len(tables) > 0 {
		p.Warning = "These tables are deleted with all their rows: " + strings.Join(tables, ", ") + "."
	}
	return p, err
}

func drop(ctx context.Context, n *node.Node, r *ops.Run, in api.ExtensionRequest) (api.ExtensionRequest, error) {
	if _, err := dropExtension(ctx, n, in, "COMMIT"); err != nil {
		return in, err
	}
	r.Report("extension %s was dropped from database %s", in.Name, in.Database)
	n.Event(api.EventConfig, "", r.Actor(), "extension %s was dropped from database %s", in.Name, in.Database)
	return in, nil
}
