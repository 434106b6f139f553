package database

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/sqladmin"
)

func planDatabase(ctx context.Context, n *node.Node, in api.DatabaseRequest) (api.Plan, error) {
	return api.Plan{
		Title: "Create the database " + in.Name,
		Steps: []string{fmt.Sprintf("The database belongs to %s, and no other user may connect to it.", cmp.Or(in.Owner, "postgres"))},
	}, convertRefusal(sqladmin.CanCreateDatabase(ctx, primary(n), in.Name, in.Owner))
}

func planUser(ctx context.Context, n *node.Node, in api.UserRequest) (api.Plan, error) {
	p := api.Plan{Title: "Create the user " + in.Name, Steps: []string{"The user is created" + describeRights(in) + "."}}
	return p, convertRefusal(sqladmin.CanCreateUser(ctx, primary(n), newUser(in)))
}

func planPassword(ctx context.Context, n *node.Node, in api.UserRequest) (api.Plan, error) {
	return api.Plan{
		Title: fmt.Sprintf("Give the user %s a new password", in.Name), Steps: []string{"The old password stops working."},
		Clients: passwordChangeNotice(n.World().Settings.Pooler),
	}, convertRefusal(sqladmin.CanLogIn(ctx, primary(n), in.Name))
}

func planDrop(ctx context.Context, n *node.Node, in api.UserRequest) (api.Plan, error) {
	steps := []string{"The user's sessions are terminated, and the user is dropped with its privileges."}
	logins, err := sqladmin.CanDropUser(ctx, primary(n), in.Name)
	if len(logins) > 0 {
		steps = []string{"The user loses its password and its login, and its sessions are terminated.",
			"It keeps its objects and privileges, because these logins act as it: " + strings.Join(logins, ", ") + "."}
	}
	return api.Plan{Title: "Drop the user " + in.Name, Steps: steps}, convertRefusal(err)
}
