package extension

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/sqladmin"
)

// updateSQL is the version to which the server's files can update a row of pg_extension, or an empty text. CASE spares a current
// extension the search for a path, which is slow with the many versions of PostGIS.
const updateSQL = `coalesce((SELECT CASE WHEN default_version <> extversion THEN (SELECT target FROM pg_extension_update_paths(a.name)
	WHERE (source, target) = (extversion, default_version) AND path IS NOT NULL) END
	FROM pg_available_extensions() a WHERE a.name = extname), '')`

// UpdateCommand returns the shell command that updates an extension.
func UpdateCommand(database, name string) string {
	return api.Printable("pgha db extension update " + remedy.Quote(database) + " " + remedy.Quote(name))
}

func updateStatement(name string) string { return "ALTER EXTENSION " + quote(name) + " UPDATE" }

// updateByHand is the way past a refusal of [checkExposure].
func updateByHand(conn *pgx.Conn, m member) string {
	return "If you trust them, update it without this check, and then repeat this command for the owner's rights: " +
		sqladmin.PsqlCommand(conn.Config().Database, updateStatement(m.name))
}

// versionChange describes an update. If from equals to, only the owner's rights are granted.
type versionChange struct{ owner, from, to string }

// readChange returns the update that the server's files offer, or the refusals of [versionChange.apply] early.
func readChange(ctx context.Context, conn *pgx.Conn, in api.ExtensionRequest) (c versionChange, err error) {
	var hasPath bool
	err = conn.QueryRow(ctx, `SELECT pg_get_userbyid(datdba), extversion, coalesce(default_version, ''), `+updateSQL+` <> ''
		FROM pg_database, pg_extension LEFT JOIN pg_available_extensions ON name = extname
		WHERE datname = current_database() AND extname = $1`, in.Name).Scan(&c.owner, &c.from, &c.to, &hasPath)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return c, refuse("database %s has no extension %s: see pgha db extension list", in.Database, in.Name)
	case err != nil || c.from == c.to:
		return c, err
	case !hasPath:
		return c, refuse("the primary has no script that updates %s from version %s: install a package that has one on each data node",
			in.Name, c.from)
	}
	members, err := resolve(ctx, conn, nil, in.Name, "")
	if err != nil {
		return c, err
	}
	for _, m := range members {
		if !m.installed {
			return c, refuse("version %s of %s requires %s: add that first with pgha db extension add", c.to, in.Name, m.name)
		}
	}
	return c, cmp.Or(checkExposure(ctx, conn, members), checkTopologyPath(ctx, conn, members))
}

// apply grants the owner's rights again, because a script can replace the objects that had them.
func (c versionChange) apply(ctx context.Context, conn *pgx.Conn, name string) error {
	return changeAndGrant(ctx, conn, api.ExtensionRequest{Name: name}, c.owner, func(members []member) error {
		if c.from == c.to {
			return nil
		}
		return guardScripts(ctx, conn, members, func() error { return execAndReset(ctx, conn, updateStatement(name)+" TO "+quote(c.to)) })
	})
}

// checkFiles refuses a node with another version, whose library could lack the new functions after a failover.
func (c versionChange) checkFiles(ctx context.Context, n *node.Node, m cluster.Member, name string) error {
	conn, err := n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return refuseSilentNode(m, err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	err = conn.QueryRow(ctx, "SELECT FROM pg_available_extensions WHERE name = $1 AND default_version = $2", name, c.to).Scan()
	if errors.Is(err, pgx.ErrNoRows) {
		return refuse("the primary has the files of %s %s, but %s does not: give all data nodes the same package, "+
			"as pgha upgrade postgres does", name, c.to, m.Name)
	}
	return err
}

// inspectUpdate checks a request against the database and all data nodes.
func inspectUpdate(ctx context.Context, n *node.Node, in api.ExtensionRequest) (c versionChange, err error) {
	if err := checkRequest(n, in); err != nil {
		return c, err
	}
	err = onPrimary(ctx, n, in.Database, func(conn *pgx.Conn) (err error) {
		c, err = readChange(ctx, conn, in)
		return err
	})
	for _, m := range n.World().Members {
		if err == nil && m.Role == cluster.RoleData {
			err = c.checkFiles(ctx, n, m, in.Name)
		}
	}
	return c, err
}

func planUpdate(ctx context.Context, n *node.Node, in api.ExtensionRequest) (api.Plan, error) {
	c, err := inspectUpdate(ctx, n, in)
	p := api.Plan{Title: fmt.Sprintf("Update the extension %s in the database %s", in.Name, in.Database)}
	step := fmt.Sprintf("It already has version %s, as the installed package does.", c.to)
	if c.from != c.to {
		step = fmt.Sprintf("Its scripts update it from version %s to %s, in one transaction.", c.from, c.to)
		p.Warning = "Only a restore brings back the old version. Check that the application supports the new one."
	}
	p.Steps = []string{step, describeRights(c.owner, in.Name) + "."}
	return p, err
}

func update(ctx context.Context, n *node.Node, r *ops.Run, in api.ExtensionRequest) (api.ExtensionRequest, error) {
	c, err := inspectUpdate(ctx, n, in)
	if err != nil {
		return in, err
	}
	if err := onPrimary(ctx, n, in.Database, func(conn *pgx.Conn) error { return c.apply(ctx, conn, in.Name) }); err != nil {
		return in, err
	}
	r.Report("database %s has version %s of %s. %s", in.Database, c.to, in.Name, describeRights(c.owner, in.Name))
	if c.from != c.to {
		n.Event(api.EventConfig, "", r.Actor(), "extension %s of database %s was updated from %s to %s", in.Name, in.Database, c.from, c.to)
	}
	return in, nil
}
