// Package database makes databases and login roles for applications, on the primary.
package database

import (
	"cmp"
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbouncer"
	"pgha/internal/pg/sqladmin"
)

const needs = ops.DataNode | ops.Commit

// Operations are all that can be asked for.
var Operations = []ops.Spec{
	ops.Implement(api.OpDatabaseCreate, needs, planDatabase, createDatabase),
	ops.Implement(api.OpUserCreate, needs, planUser, createUser),
	ops.Implement(api.OpUserPasswd, needs, planPassword, setPassword),
	ops.Implement(api.OpUserDrop, needs, planDrop, dropUser),
}

// primary connects to databases of the primary.
func primary(ctx context.Context, n *node.Node) (sqladmin.Dial, error) {
	if err := n.RequireDataNode("has no key to the data"); err != nil {
		return nil, err
	}
	m, err := n.Primary(ctx)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, database string) (*pgx.Conn, error) {
		return n.ConnectPostgres(ctx, m, database)
	}, nil
}

// refusal makes a refusal of sqladmin one of an operation.
func refusal(err error) error {
	var r *sqladmin.Refusal
	if errors.As(err, &r) {
		return cluster.Errorf(cluster.CodeConflict, "%s", r.Message)
	}
	return err
}

func createDatabase(ctx context.Context, n *node.Node, r *ops.Run, in api.DatabaseRequest) (api.DatabaseRequest, error) {
	dial, err := primary(ctx, n)
	if err != nil {
		return in, err
	}
	if err := sqladmin.CreateDatabase(ctx, dial, in.Name, in.Owner); err != nil {
		return in, refusal(err)
	}
	owner := cmp.Or(in.Owner, "postgres")
	r.Report("database %s belongs to %s; nobody else may connect to it", in.Name, owner)
	n.Event(api.EventConfig, "", r.Actor(), "database %s was made, for %s", in.Name, owner)
	return in, nil
}

func newUser(in api.UserRequest) sqladmin.NewUser {
	return sqladmin.NewUser{Name: in.Name, Verifier: in.Verifier, Database: in.Database, ReadOnly: in.ReadOnly}
}

func createUser(ctx context.Context, n *node.Node, r *ops.Run, in api.UserRequest) (none struct{}, err error) {
	dial, err := primary(ctx, n)
	if err != nil {
		return none, err
	}
	if err := sqladmin.CreateUser(ctx, dial, newUser(in)); err != nil {
		return none, refusal(err)
	}
	text := "user " + in.Name + " was made"
	switch {
	case in.ReadOnly:
		text += ", and may read in database " + in.Database
	case in.Database != "":
		text += ", and may read and write in database " + in.Database
	}
	r.Report("%s", text)
	n.Event(api.EventSecrets, "", r.Actor(), "%s", text)
	return none, nil
}

func setPassword(ctx context.Context, n *node.Node, r *ops.Run, in api.UserRequest) (none struct{}, err error) {
	dial, err := primary(ctx, n)
	if err != nil {
		return none, err
	}
	if err := sqladmin.SetPassword(ctx, dial, in.Name, in.Verifier); err != nil {
		return none, refusal(err)
	}
	r.Report("user %s has a new password. %s", in.Name, openSessions(n.World().Settings.Pooler))
	n.Event(api.EventSecrets, "", r.Actor(), "user %s was given a new password", in.Name)
	return none, nil
}

// openSessions says what a user's new password means for those that are open. PgBouncer logs
// in to PostgreSQL again and again for them, with what it knows from the last login of a client.
func openSessions(pooler string) string {
	if pooler == string(pgbouncer.Transaction) {
		return "Applications need it now: with the pooler, sessions that are open soon fail too. To change without errors, give them a second user instead."
	}
	return "Sessions that are open go on."
}

func dropUser(ctx context.Context, n *node.Node, r *ops.Run, in api.UserRequest) (none struct{}, err error) {
	dial, err := primary(ctx, n)
	if err != nil {
		return none, err
	}
	r.IfAborted("user %s may not be able to log in: repeat the command, or let it in again with pgha psql -c 'ALTER ROLE \"%s\" LOGIN'", in.Name, in.Name)
	if err := sqladmin.DropUser(ctx, dial, in.Name); err != nil {
		var refused *sqladmin.Refusal
		if errors.As(err, &refused) {
			r.IfAborted("")
		}
		return none, refusal(err)
	}
	r.Report("user %s was dropped, and its sessions were ended", in.Name)
	n.Event(api.EventSecrets, "", r.Actor(), "user %s was dropped", in.Name)
	return none, nil
}

// Databases lists those of applications.
func Databases(ctx context.Context, n *node.Node) ([]sqladmin.Database, error) {
	dial, err := primary(ctx, n)
	if err != nil {
		return nil, err
	}
	return sqladmin.Databases(ctx, dial)
}

// Users lists the login roles.
func Users(ctx context.Context, n *node.Node) ([]sqladmin.User, error) {
	dial, err := primary(ctx, n)
	if err != nil {
		return nil, err
	}
	return sqladmin.Users(ctx, dial)
}
