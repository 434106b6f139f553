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
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{
		Title: "Create the database " + in.Name,
		Steps: []string{fmt.Sprintf("The database belongs to %s, and no other user may connect to it.", cmp.Or(in.Owner, "postgres"))},
	}
	return p, convertRefusal(sqladmin.CanCreateDatabase(ctx, dial, in.Name, in.Owner))
}

func planUser(ctx context.Context, n *node.Node, in api.UserRequest) (api.Plan, error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Create the user " + in.Name, Steps: []string{"The user is created" + describeRights(in) + "."}}
	return p, convertRefusal(sqladmin.CanCreateUser(ctx, dial, newUser(in)))
}

func planPassword(ctx context.Context, n *node.Node, in api.UserRequest) (api.Plan, error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{
		Title: fmt.Sprintf("Give the user %s a new password", in.Name), Steps: []string{"The old password stops working."},
		Clients: passwordChangeNotice(n.World().Settings.Pooler),
	}
	return p, convertRefusal(sqladmin.CanLogIn(ctx, dial, in.Name))
}

func planDrop(ctx context.Context, n *node.Node, in api.UserRequest) (api.Plan, error) {
	dial, err := primaryDialer(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	steps := []string{"The user's sessions are terminated, and the user is dropped with its privileges."}
	logins, err := sqladmin.CanDropUser(ctx, dial, in.Name)
	if len(logins) > 0 {
		steps = []string{"The user loses its password and its login, and its sessions are terminated.",
			"It keeps its objects and privileges, because these logins act as it: " + strings.Join(logins, ", ") + "."}
	}
	return api.Plan{Title: "Drop the user " + in.Name, Steps: steps}, convertRefusal(err)
}
