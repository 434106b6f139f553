package drill

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/drivers"
	"pgha/internal/pg/sqladmin"
)

// poolerRole logs in through the pooler, which accepts neither certificates nor the superuser.
const poolerRole = "pgha_drill"

// createRoleSQL takes a password verifier and its expiry, which disables the role if the drill is killed.
const createRoleSQL = `CREATE ROLE pgha_drill LOGIN PASSWORD '%s' VALID UNTIL '%s';
	ALTER ROLE pgha_drill SET synchronous_commit = on;
	GRANT USAGE ON SCHEMA pgha_drill TO pgha_drill;
	GRANT INSERT, SELECT ON pgha_drill.commits TO pgha_drill`

// chooseRoute returns the floating address if the primary holds one. Otherwise it returns the data nodes, with the primary first.
func chooseRoute(primary cluster.Member, dataNodes []cluster.Member, floating []api.Floating) (route string, addrs []netip.AddrPort) {
	for _, f := range floating {
		if f.Holder == primary.Name {
			return api.RouteFloating, []netip.AddrPort{netip.AddrPortFrom(f.Address, primary.Ports.ReadWrite)}
		}
	}
	addrs = append(addrs, netip.AddrPortFrom(primary.Addr, primary.Ports.ReadWrite))
	for _, m := range dataNodes {
		if m.Name != primary.Name {
			addrs = append(addrs, netip.AddrPortFrom(m.Addr, m.Ports.ReadWrite))
		}
	}
	return api.RouteHosts, addrs
}

// startApplication starts the client that stands for an application of the failing host, and returns the description of its route.
// It returns nil if that client cannot connect, because the cluster's rules may exclude it and the other measurements remain valid.
func (d *drill) startApplication(ctx context.Context, s api.Status) *api.DrillApplication {
	w := d.n.World()
	route, addrs := chooseRoute(d.old, w.DataNodesIn(d.old.SiteName()), s.Floating)
	a := &api.DrillApplication{Route: route, Addresses: addrs, Pooler: w.Settings.Pooler != ""}
	d.steps.Report("starting an application on %s, through %s", d.old.Name, a.DescribeRoute())
	config, err := d.applicationConfig(ctx, a, drivers.TimersFor(w.Settings.Profile, route == api.RouteFloating))
	if err == nil {
		err = d.application.start(ctx, config, d.req.Timeout()) // only the printed timers may end a wait
	}
	if err != nil {
		d.steps.Report("warning: the application's downtime is not measured: %v", err)
		return nil
	}
	return a
}

// applicationConfig returns the settings that pgha db url prints for pgx, with a login that needs no password from the operator.
func (d *drill) applicationConfig(ctx context.Context, a *api.DrillApplication, timers drivers.Timers) (*pgx.ConnConfig, error) {
	c, err := sessionConfig(d.n, a.Addresses[0], a.Addresses[0].Addr().String())
	if err != nil {
		return nil, err
	}
	for _, addr := range a.Addresses[1:] {
		next, err := sessionConfig(d.n, addr, addr.Addr().String())
		if err != nil {
			return nil, err
		}
		c.Fallbacks = append(c.Fallbacks, &pgconn.FallbackConfig{Host: next.Host, Port: next.Port, TLSConfig: next.TLSConfig})
	}
	c.ConnectTimeout = timers.Connect
	c.DialFunc = timers.Dialer().DialContext
	if !a.Pooler {
		return c, nil
	}
	c.User = poolerRole
	c.Password, err = d.createPoolerRole(ctx)
	if err != nil {
		return nil, fmt.Errorf("create the role %s: %w", poolerRole, err)
	}
	// The pooler asks for a certificate, and ends the handshake if it gets one.
	c.TLSConfig.GetClientCertificate = nil
	for _, next := range c.Fallbacks {
		next.TLSConfig.GetClientCertificate = nil
	}
	// The pooler refuses settings at login, and may give each statement another session.
	c.RuntimeParams = map[string]string{"application_name": c.RuntimeParams["application_name"]}
	c.AfterConnect = nil
	c.DefaultQueryExecMode = pgx.QueryExecModeExec
	return c, nil
}

func (d *drill) createPoolerRole(ctx context.Context) (password string, err error) {
	if password, err = sqladmin.GeneratePassword(); err != nil {
		return "", err
	}
	verifier, err := sqladmin.Verifier(password)
	if err != nil {
		return "", err
	}
	expiry := time.Now().Add(d.req.Timeout()).Format(time.RFC3339)
	return password, execute(ctx, d.n, fmt.Sprintf(createRoleSQL, verifier, expiry))
}
