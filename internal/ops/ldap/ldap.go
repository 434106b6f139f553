// Package ldap lets the members of [sqladmin.LDAPRole] log in with their password in a directory. The settings are encrypted in etcd.
// Each data node writes them to files that pg_hba.conf includes, outside the data directory and thus outside the backups.
package ldap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/gate/kernel"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/sqladmin"
	"pgha/supervisor"
)

const (
	key        = "ldap" // in etcd, relative to the cluster prefix
	anyUser    = "*"
	absentUser = sqladmin.LDAPRole // makes the periodic search cheap
)

var (
	// tryTask tests settings from a data node. An older pgha refuses it.
	tryTask = node.Task[api.LDAP, node.None]{Name: "try-ldap", Timeout: 20 * time.Second}
	// applyTask returns once a data node uses the stored settings, and knows the given user, if any.
	applyTask = node.Task[api.UserRequest, node.None]{Name: "apply-ldap", Timeout: 40 * time.Second, Urgent: true}
)

type manager struct {
	n      *node.Node
	owner  *supervisor.User // PostgreSQL's; nil on a witness
	kernel *kernel.Kernel   // nil on a witness
	stored ops.SealedState[api.LDAP]
	port   atomic.Uint32 // of the servers that PostgreSQL was last given, or 0

	rejected *rejections

	mu     sync.Mutex // held while the files are written
	loaded bool       // PostgreSQL was told of the current files
}

func (m *manager) fetch(ctx context.Context) (api.LDAP, error) {
	sealed, _, err := m.stored.Fetch(ctx)
	if err != nil {
		return api.LDAP{}, err
	}
	return m.stored.Open(sealed)
}

func (m *manager) show(ctx context.Context, _ *node.Node, _ *ops.Run, _ node.None) (api.LDAP, error) {
	d, err := m.fetch(ctx)
	d.BindPassword, d.Servers = "", append([]string{}, d.Servers...)
	return d, err
}

// try tests the directory, and that the running PostgreSQL would read pgha's settings of libldap.
func (m *manager) try(ctx context.Context, d api.LDAP) (none node.None, err error) {
	if _, err := probeAll(ctx, d, anyUser, m.probe); err != nil {
		return none, cluster.Errorf(cluster.CodeConflict, "%s", err)
	}
	conn, err := m.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return none, err
	}
	defer func() { _ = conn.Close(ctx) }()
	if _, err := conn.Exec(ctx, `COPY (SELECT WHERE false) TO PROGRAM 'test "$LDAPCONF"'`); err != nil {
		return none, cluster.Errorf(cluster.CodeConflict, "PostgreSQL was started by an older pgha, and might not verify the directory's "+
			"certificate: run pgha restart first (%s)", err)
	}
	return none, nil
}

func (m *manager) apply(ctx context.Context, user api.UserRequest) (none node.None, err error) {
	return none, poll.Retry(ctx, 500*time.Millisecond, 20*time.Second, func() error {
		sealed, _, err := m.stored.Fetch(ctx)
		if err != nil {
			return err
		}
		if _, err := m.sync(ctx, func() *ops.Sealed[api.LDAP] { return &sealed }); err != nil {
			return err
		}
		conn, err := m.n.ConnectLocalPostgres(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(ctx) }()
		// The view shows the files. Patroni may not have signalled PostgreSQL yet.
		const query = "SELECT pg_reload_conf() FROM pg_hba_file_rules WHERE auth_method = 'ldap' AND ($1 = '' OR $1 = ANY (user_name))"
		tag, err := conn.Exec(ctx, query, user.Name)
		if err == nil && tag.RowsAffected() == 0 {
			return errors.New("its PostgreSQL has no such rule yet")
		}
		return err
	})
}

// applyOnAll waits for the data nodes. The change is already stored, so a node that fails applies it later.
func (m *manager) applyOnAll(ctx context.Context, r *ops.Run, user string) {
	for name, result := range applyTask.RunOnAll(ctx, m.n, api.UserRequest{Name: user}) {
		if result.Err != nil {
			r.Report("%s has not applied the change yet (%s): see pgha status", name, result.Err)
		}
	}
}

// store replaces the settings, applies them and reports the event.
func (m *manager) store(ctx context.Context, r *ops.Run, d api.LDAP, event string) error {
	_, rev, err := m.stored.Fetch(ctx)
	if err != nil {
		return err
	}
	if err := m.stored.Put(ctx, d, rev); err != nil {
		return err
	}
	m.n.Event(api.EventSecrets, "", r.Actor(), "%s", event)
	m.applyOnAll(ctx, r, "")
	r.Detail("%s", event)
	return nil
}

// clientNotice tells how LDAP users connect.
func (m *manager) clientNotice() string {
	const verify = "LDAP users send their password to the server, so they should connect with sslmode=verify-full."
	if m.n.World().Settings.Pooler == "" {
		return verify
	}
	return verify + " The pooler refuses them: they need the read port, or the direct port (pgha config set direct_port=5434)."
}

func failedTest(name string, err error) error {
	return cluster.Errorf(cluster.CodeConflict, "nothing was changed, because the test on %s failed: %s", name, err)
}

func (m *manager) planOn(ctx context.Context, n *node.Node, d api.LDAP) (api.Plan, error) {
	if err := validate(d); err != nil {
		return api.Plan{}, cluster.Errorf(cluster.CodeBadRequest, "%s", err)
	}
	if err := node.RequireOneVersion(n.World().Members); err != nil {
		return api.Plan{}, err
	}
	// A wrong password must cost one attempt, and not one for each node and server.
	if err := m.probe(ctx, d, d.Servers[0], anyUser); err != nil {
		return api.Plan{}, failedTest(n.Config.Name, fmt.Errorf("%s: %w", d.Servers[0], err))
	}
	results := tryTask.RunOnAll(ctx, n, d)
	names := slices.Sorted(maps.Keys(results))
	for _, name := range names {
		if err := results[name].Err; err != nil {
			return api.Plan{}, failedTest(name, err)
		}
	}
	return api.Plan{Title: "Check the passwords of LDAP users with " + api.AndList(d.Servers), Clients: m.clientNotice(),
		Steps: []string{api.AndList(names) + " verified the certificate of each server, and found a user."}}, nil
}

func (m *manager) turnOn(ctx context.Context, n *node.Node, r *ops.Run, d api.LDAP) (none node.None, err error) {
	p, err := m.planOn(ctx, n, d)
	if err != nil {
		return none, err
	}
	r.Report("%s", p.Steps[0])
	if err := m.store(ctx, r, d, "LDAP is on, with "+strings.Join(d.Servers, ", ")); err != nil {
		return none, err
	}
	r.Report("note: %s", p.Clients)
	return none, nil
}

func (m *manager) isOff(ctx context.Context) bool {
	sealed, _, err := m.stored.Fetch(ctx)
	return err == nil && len(sealed) == 0
}

func (m *manager) planOff(ctx context.Context, _ *node.Node, _ node.None) (api.Plan, error) {
	if m.isOff(ctx) {
		return api.Plan{Title: "Turn LDAP off", Steps: []string{}}, nil
	}
	return api.Plan{Title: "Turn LDAP off", Steps: []string{"The directory's settings and the bind password are deleted."},
		Clients: "LDAP users can no longer log in. Open sessions stay connected."}, nil
}

func (m *manager) turnOff(ctx context.Context, _ *node.Node, r *ops.Run, none node.None) (node.None, error) {
	if m.isOff(ctx) {
		r.Detail("LDAP is already off")
		return none, nil
	}
	return none, m.store(ctx, r, api.LDAP{}, "LDAP is off: its users can no longer log in")
}
