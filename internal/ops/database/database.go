// Package database creates and drops databases and login roles for applications on the primary.
package database

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbouncer"
	"pgha/internal/pg/sqladmin"
)

// primaryDialer returns a Dial for the present primary. It refuses a witness.
func primaryDialer(ctx context.Context, n *node.Node) (sqladmin.Dial, error) {
	if err := n.RequireDataNode("has no access to the databases"); err != nil {
		return nil, err
	}
	primary, err := n.Primary(ctx)
	if err != nil {
		return nil, err
	}
	return dialer(n, primary), nil
}

func dialer(n *node.Node, m cluster.Member) sqladmin.Dial {
	return func(ctx context.Context, database string) (*pgx.Conn, error) {
		return n.ConnectPostgres(ctx, m, database)
	}
}

// convertRefusal turns a sqladmin refusal into a conflict error, and removes the name of the database from pgha's own errors.
func convertRefusal(err error) error {
	if r, ok := errors.AsType[*sqladmin.Refusal](err); ok {
		return cluster.Errorf(cluster.CodeConflict, "%s", r.Message)
	}
	if unavailable, ok := errors.AsType[*cluster.Error](err); ok {
		return unavailable
	}
	return err
}

func createDatabase(ctx context.Context, n *node.Node, r *ops.Run, in api.DatabaseRequest) (api.DatabaseRequest, error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return in, err
	}
	if err := checkDatabase(ctx, n, dial, in); err != nil {
		return in, err
	}
	if err := sqladmin.CreateDatabase(ctx, dial, sqladmin.NewDatabase(in)); err != nil {
		return in, convertRefusal(err)
	}
	owner := cmp.Or(in.Owner, "postgres")
	r.Report("database %s belongs to %s; no other user may connect to it", in.Name, owner)
	n.Event(api.EventConfig, "", r.Actor(), "database %s was created with owner %s", in.Name, owner)
	return in, nil
}

func newUser(in api.UserRequest) sqladmin.NewUser {
	return sqladmin.NewUser{Name: in.Name, Verifier: in.Verifier, Database: in.Database, ReadOnly: in.ReadOnly,
		ActsAs: in.ActsAs, Monitor: in.Monitor, CreateDB: in.CreateDB}
}

// describeRights continues the sentence that a user is created.
func describeRights(in api.UserRequest) string {
	var rights []string
	switch {
	case in.ActsAs != "":
		return " as a further login of " + in.ActsAs + ", which owns what it creates"
	case in.ReadOnly:
		rights = append(rights, "read-only access to database "+in.Database)
	case in.Database != "":
		rights = append(rights, "read-write access to database "+in.Database)
	}
	if in.Monitor {
		rights = append(rights, "access to the statistics of all databases")
	}
	if in.CreateDB {
		rights = append(rights, "the right to create databases")
	}
	return " with " + cmp.Or(strings.Join(rights, " and "), "no privileges yet")
}

func createUser(ctx context.Context, n *node.Node, r *ops.Run, in api.UserRequest) (none struct{}, err error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return none, err
	}
	if err := sqladmin.CreateUser(ctx, dial, newUser(in)); err != nil {
		return none, convertRefusal(err)
	}
	text := "user " + in.Name + " was created" + describeRights(in)
	r.Report("%s", text)
	n.Event(api.EventSecrets, "", r.Actor(), "%s", text)
	return none, nil
}

func setPassword(ctx context.Context, n *node.Node, r *ops.Run, in api.UserRequest) (none struct{}, err error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return none, err
	}
	if err := sqladmin.SetPassword(ctx, dial, in.Name, in.Verifier); err != nil {
		return none, convertRefusal(err)
	}
	r.Report("user %s has a new password. %s", in.Name, passwordChangeNotice(n.World().Settings.Pooler))
	n.Event(api.EventSecrets, "", r.Actor(), "user %s was given a new password", in.Name)
	return none, nil
}

// passwordChangeNotice describes how a password change affects open sessions. PgBouncer keeps opening server connections for them
// with the credentials of the last client login.
func passwordChangeNotice(pooler string) string {
	if pooler == string(pgbouncer.Transaction) {
		return "Update applications now: with the pooler, open sessions soon fail too. To avoid errors, " +
			"move them to a second login instead: pgha user create --acts-as USER NAME"
	}
	return "Open sessions stay connected, but new ones need the new password. To avoid errors: pgha user create --acts-as USER NAME"
}

func dropUser(ctx context.Context, n *node.Node, r *ops.Run, in api.UserRequest) (none struct{}, err error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return none, err
	}
	logins, err := sqladmin.CanDropUser(ctx, dial, in.Name)
	if err != nil {
		return none, convertRefusal(err)
	}
	r.IfAborted("user %s may not be able to log in: repeat the command, or let it in again with pgha psql -c 'ALTER ROLE \"%s\" LOGIN'", in.Name, in.Name)
	if err := sqladmin.DropUser(ctx, dial, in.Name); err != nil {
		if _, refused := errors.AsType[*sqladmin.Refusal](err); refused {
			r.IfAborted("")
		}
		return none, convertRefusal(err)
	}
	text := "user " + in.Name + " was dropped"
	if len(logins) > 0 {
		text = "the login of " + text + " (its objects stay, for " + strings.Join(logins, ", ") + ")"
	}
	r.Report("%s, and its sessions were terminated", text)
	n.Event(api.EventSecrets, "", r.Actor(), "%s", text)
	return none, nil
}

func listDatabases(ctx context.Context, n *node.Node) ([]sqladmin.Database, error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return nil, err
	}
	list, err := sqladmin.Databases(ctx, dial)
	return list, convertRefusal(err)
}

func listUsers(ctx context.Context, n *node.Node) ([]sqladmin.User, error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return nil, err
	}
	list, err := sqladmin.Users(ctx, dial)
	return list, convertRefusal(err)
}
