package extension

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/poll"
)

// An extension's script runs as the superuser, and searches its own schema and those of the extensions that it requires. It could
// therefore call what a user has put there.
const (
	// usersCodeSQL lists such objects in the schema public. A trigger function cannot be called, and a call can be a cast to a domain.
	usersCodeSQL = `SELECT ARRAY(SELECT pg_describe_object(class, id, 0) FROM (
		SELECT tableoid, oid, pronamespace, proowner FROM pg_proc WHERE prorettype <> 'trigger'::regtype
		UNION ALL SELECT tableoid, oid, oprnamespace, oprowner FROM pg_operator
		UNION ALL SELECT tableoid, oid, typnamespace, typowner FROM pg_type WHERE typtype = 'd') o(class, id, space, owner)
		JOIN pg_roles r ON r.oid = owner WHERE space = to_regnamespace('public') AND NOT rolsuper ORDER BY 1)`
	// exposedSQL reports whether a role other than a superuser can create objects in the schema $1, or owns any there.
	exposedSQL = `SELECT EXISTS (SELECT FROM pg_namespace n, pg_roles r WHERE nspname = $1 AND NOT rolsuper AND (r.oid = nspowner
		OR has_schema_privilege(r.oid, n.oid, 'CREATE') OR EXISTS (SELECT FROM pg_depend d JOIN pg_shdepend s USING (classid, objid)
		WHERE (d.refclassid, d.refobjid, s.refobjid, s.deptype) = (n.tableoid, n.oid, r.oid, 'o')
		AND classid <> 'pg_extension'::regclass AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database()))))`
	// oddPathSQL finds a search path with more than names. Some scripts of PostGIS paste it into a statement.
	oddPathSQL = `SELECT EXISTS (SELECT FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) c
		WHERE datname = current_database() AND c ~ '^search_path=.*[;()]')`
)

// guardScripts calls run, which runs scripts of the members in the open transaction of conn, unless they could run a user's code.
func guardScripts(ctx context.Context, conn *pgx.Conn, members []member, run func() error) error {
	if slices.ContainsFunc(members, member.isInPublic) {
		if err := holdBackNewCode(ctx, conn); err != nil {
			return err
		}
	}
	if err := checkExposure(ctx, conn, members); err != nil {
		return err
	}
	if err := run(); err != nil {
		return err
	}
	// Domains and prepared transactions are not held back.
	return checkExposure(ctx, conn, members)
}

// checkExposure refuses if a script of the members could run a user's code. It only reads.
func checkExposure(ctx context.Context, conn *pgx.Conn, members []member) error {
	var oddPath bool
	if err := conn.QueryRow(ctx, oddPathSQL).Scan(&oddPath); err != nil || oddPath {
		return cmp.Or(err, refuse("the database's search_path has a semicolon or a parenthesis, which a script could run: correct it first"))
	}
	for _, m := range members {
		check := checkOwnSchema
		if m.isInPublic() {
			check = checkPublic
		}
		if err := check(ctx, conn, m, members[len(members)-1]); err != nil {
			return err
		}
	}
	return nil
}

func checkOwnSchema(ctx context.Context, conn *pgx.Conn, m, target member) error {
	var exposed bool
	if err := conn.QueryRow(ctx, exposedSQL, m.schema).Scan(&exposed); err != nil || !exposed {
		return err
	}
	remedy := "Drop or rename that schema, or the users' objects in the extension"
	if target.installed {
		remedy = updateByHand(conn, target)
	}
	return refuse("users own or can create objects in the schema %s of %s, which the extension's script could run as the superuser. %s",
		m.schema, m.name, remedy)
}

func checkPublic(ctx context.Context, conn *pgx.Conn, m, target member) error {
	var objects []string
	if err := conn.QueryRow(ctx, usersCodeSQL).Scan(&objects); err != nil || len(objects) == 0 {
		return err
	}
	const createByHand = "If you trust them, run CREATE EXTENSION in pgha psql, and repeat this command for the owner's rights"
	remedy := "Give the extension a schema of its own, as with --schema extensions. " + createByHand
	switch {
	case target.installed:
		remedy = updateByHand(conn, target)
	case m.installed:
		remedy = "--schema does not help, because the script also searches the schema of " + m.name + ". " + createByHand
	}
	return refuse("the extension's script could run these users' objects in the schema public as the superuser:\n%s\n%s",
		listObjects(objects), remedy)
}

// listObjects returns the first objects, one on each line.
func listObjects(objects []string) string {
	const limit = 20
	var lines []string
	for _, o := range objects[:min(len(objects), limit)] {
		lines = append(lines, "  "+api.Printable(o))
	}
	if len(objects) > limit {
		lines = append(lines, fmt.Sprintf("  and %d more", len(objects)-limit))
	}
	return strings.Join(lines, "\n")
}

const (
	writersTimeout = 20 * time.Second
	// writersSQL lists the other sessions' open transactions that have written in this database. Unless $1 is null, only those in it count.
	writersSQL = `SELECT array_agg(backend_xid::text), coalesce(min(pid), 0) FROM pg_stat_activity
		WHERE datname = current_database() AND pid <> pg_backend_pid() AND usesysid IS NOT NULL AND backend_xid IS NOT NULL
		AND ($1::text[] IS NULL OR backend_xid::text = ANY ($1))`
)

// holdBackNewCode makes other sessions wait with new functions and operators until the transaction of conn ends. Revoking CREATE
// would fail their CREATE TABLE, outlast an interruption, and not bind the schema's owner.
func holdBackNewCode(ctx context.Context, conn *pgx.Conn) error {
	if _, err := conn.Exec(ctx, "LOCK TABLE pg_proc, pg_operator IN SHARE MODE"); err != nil {
		return err
	}
	// An open transaction keeps no lock on the catalog, so its function could appear after the check.
	var open []string
	var pid int
	err := poll.Until(ctx, 100*time.Millisecond, writersTimeout, func() (bool, error) {
		if _, err := conn.Exec(ctx, "SELECT pg_stat_clear_snapshot()"); err != nil {
			return false, err
		}
		err := conn.QueryRow(ctx, writersSQL, open).Scan(&open, &pid)
		return len(open) == 0, err
	})
	if errors.Is(err, poll.ErrTimeout) {
		return refuse("the schema public cannot be checked while session %d has uncommitted changes: "+
			"repeat the command after its transaction (see pgha top), or add a new extension with --schema", pid)
	}
	return err
}
