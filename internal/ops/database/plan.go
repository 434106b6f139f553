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

// checkedPlan returns p if check succeeds on the primary.
func checkedPlan(ctx context.Context, n *node.Node, p api.Plan, check func(sqladmin.Dial) error) (api.Plan, error) {
	dial, err := primaryDialer(ctx, n)
	if err == nil {
		err = convertRefusal(check(dial))
	}
	if err != nil {
		return api.Plan{}, err
	}
	return p, nil
}

func planDatabase(ctx context.Context, n *node.Node, in api.DatabaseRequest) (api.Plan, error) {
	return checkedPlan(ctx, n, api.Plan{
		Title: "Create the database " + in.Name,
		Steps: []string{fmt.Sprintf("The database belongs to %s, and no other user may connect to it.", cmp.Or(in.Owner, "postgres"))},
	}, func(dial sqladmin.Dial) error { return sqladmin.CanCreateDatabase(ctx, dial, in.Name, in.Owner) })
}

func planUser(ctx context.Context, n *node.Node, in api.UserRequest) (api.Plan, error) {
	step := "The user is created" + describeRights(in) + "."
	return checkedPlan(ctx, n, api.Plan{Title: "Create the user " + in.Name, Steps: []string{step}}, func(dial sqladmin.Dial) error {
		return sqladmin.CanCreateUser(ctx, dial, newUser(in))
	})
}

func planPassword(ctx context.Context, n *node.Node, in api.UserRequest) (api.Plan, error) {
	return checkedPlan(ctx, n, api.Plan{
		Title: fmt.Sprintf("Give the user %s a new password", in.Name), Steps: []string{"The old password stops working."},
		Clients: passwordChangeNotice(n.World().Settings.Pooler),
	}, func(dial sqladmin.Dial) error { return sqladmin.CanLogIn(ctx, dial, in.Name) })
}

func planDrop(ctx context.Context, n *node.Node, in api.UserRequest) (api.Plan, error) {
	var logins []string
	p, err := checkedPlan(ctx, n, api.Plan{
		Title: "Drop the user " + in.Name, Steps: []string{"The user's sessions are terminated, " +
			"and the user is dropped with its privileges."},
	}, func(dial sqladmin.Dial) (err error) {
		logins, err = sqladmin.CanDropUser(ctx, dial, in.Name)
		return err
	})
	if len(logins) > 0 {
		p.Steps = []string{"The user loses its password and its login, and its sessions are terminated.",
			"It keeps its objects and privileges, because these logins act as it: " + strings.Join(logins, ", ") + "."}
	}
	return p, err
}
