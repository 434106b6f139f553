package database

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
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
	if in.Locale != "" {
		p.Steps = append(p.Steps, "It is a copy of template0, with the locale "+in.Locale+" and the encoding UTF8.")
	}
	return p, checkDatabase(ctx, n, dial, in)
}

// checkDatabase also asks each data node for the locale, because a node that lacks it refuses all sessions in the database.
func checkDatabase(ctx context.Context, n *node.Node, primary sqladmin.Dial, in api.DatabaseRequest) error {
	if err := sqladmin.CanCreateDatabase(ctx, primary, sqladmin.NewDatabase(in)); err != nil || in.Locale == "" || in.Locale == "C" {
		return convertRefusal(err)
	}
	for _, m := range n.World().Members {
		if m.Role != cluster.RoleData {
			continue
		}
		switch has, err := sqladmin.HasLocale(ctx, dialer(n, m), in.Locale); {
		case err != nil:
			return cluster.Errorf(cluster.CodeConflict,
				"all data nodes need the locale, but PostgreSQL on %s does not answer (%v): see pgha status", m.Name, err)
		case !has:
			return cluster.Errorf(cluster.CodeConflict, "%s lacks the locale %s: choose one that locale -a lists on each data node, "+
				"or run apt-get install locales-all on them, and then pgha restart --rolling", m.Name, in.Locale)
		}
	}
	return nil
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
