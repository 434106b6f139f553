package ldap

import (
	"context"
	"errors"
	"fmt"

	goldap "github.com/go-ldap/ldap/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/sqladmin"
)

func newUser(in api.UserRequest) sqladmin.NewUser {
	return sqladmin.NewUser{Name: in.Name, Database: in.Database, ReadOnly: in.ReadOnly}
}

// findUser returns a sentence that says why the user cannot log in, or "" if a server finds it.
func (m *manager) findUser(ctx context.Context, d api.LDAP, name string) (obstacle string) {
	found, err := probeAll(ctx, d, goldap.EscapeFilter(name), m.rejected.probe)
	switch {
	case len(found) > 0:
		return ""
	case errors.Is(err, errUnknownUser):
		return fmt.Sprintf("The directory has no user %s that matches %s: check the name and the user's groups.", name, d.Filter)
	}
	return fmt.Sprintf("The directory cannot be searched for %s: see pgha status.", name)
}

func (m *manager) planAdd(ctx context.Context, _ *node.Node, in api.UserRequest) (api.Plan, error) {
	p, _, err := m.checkAdd(ctx, in)
	return p, err
}

// checkAdd returns a plan, which has a warning only if a password would be deleted, and any obstacle to the user's login.
func (m *manager) checkAdd(ctx context.Context, in api.UserRequest) (p api.Plan, obstacle string, err error) {
	d, err := m.fetch(ctx)
	if err != nil {
		return p, "", err
	}
	if len(d.Servers) == 0 {
		return p, "", cluster.Errorf(cluster.CodeConflict, "LDAP is off: run pgha user ldap on first")
	}
	exists, err := sqladmin.CheckLDAPUser(ctx, m.n.ConnectPrimary, newUser(in))
	if errors.As(err, new(*sqladmin.Refusal)) {
		return p, "", cluster.Errorf(cluster.CodeConflict, "%s", err)
	}
	if err != nil {
		return p, "", err
	}
	obstacle = m.findUser(ctx, d, in.Name)
	p = api.Plan{Title: "Add the LDAP user " + in.Name, Steps: []string{"The directory checks the user's password."},
		Clients: m.clientNotice()}
	if obstacle != "" { // a warning would make scripts that add users in advance need --yes
		p.Steps = append(p.Steps, obstacle)
	}
	if exists {
		p.Warning = fmt.Sprintf("The user %s exists, and its stored password is deleted.", in.Name)
	}
	return p, obstacle, nil
}

func (m *manager) add(ctx context.Context, n *node.Node, r *ops.Run, in api.UserRequest) (none node.None, err error) {
	p, obstacle, err := m.checkAdd(ctx, in)
	if err != nil {
		return none, err
	}
	if err := sqladmin.AddLDAPUser(ctx, m.n.ConnectPrimary, newUser(in)); err != nil {
		return none, err
	}
	n.Event(api.EventSecrets, "", r.Actor(), "user %s logs in through LDAP", in.Name)
	m.applyOnAll(ctx, r, in.Name)
	if obstacle != "" {
		r.Detail("user %s was added, but cannot log in yet. %s", in.Name, obstacle)
		return none, nil
	}
	r.Detail("user %s logs in with the password in the directory", in.Name)
	r.Report("note: %s", p.Clients)
	return none, nil
}
