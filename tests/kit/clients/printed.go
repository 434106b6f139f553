package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// Cluster is a Matrix that takes its configurations from a pgha cluster.
type Cluster struct {
	*Matrix
	bed  *testbed.Bed
	undo []string // arguments of pgha config set
	// oldSysctls has the earlier values of the printed sysctls, by their files.
	oldSysctls map[string][]byte
}

// OnCluster creates an empty matrix for a healthy cluster. dir is as for New.
func OnCluster(ctx context.Context, bed *testbed.Bed, dir string) (*Cluster, error) {
	c := &Cluster{bed: bed, oldSysctls: map[string][]byte{}}
	ca, err := c.pgha(ctx, "cert", "ca")
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "pgha-ca.crt"), []byte(ca), 0o600); err != nil {
		return nil, fmt.Errorf("write the CA: %w", err)
	}
	c.Matrix, err = New(ctx, bed.Lab, dir, []byte(ca), func(ctx context.Context, script string) (string, error) {
		return c.pgha(ctx, "psql", "-d", testbed.AppDatabase, "-XAtqc", script)
	})
	return c, err
}

// Undo restores the sysctls, drops the tables and users, and removes the floating address and the load balancer from the settings.
func (c *Cluster) Undo(ctx context.Context) error {
	if err := c.restoreSysctls(); err != nil {
		return err
	}
	if _, err := c.sql(ctx, dropScript()); err != nil || len(c.undo) == 0 {
		return err
	}
	return c.set(ctx, c.undo...)
}

// AddRoute prepares the cluster for a route, and adds the named clients with the configuration that pgha prints for it. It omits and
// returns those that need one address. Add HostList before Floating: with a floating address, pgha prints no list.
func (c *Cluster) AddRoute(ctx context.Context, route Route, clients []string) (omitted []string, err error) {
	if err := c.prepareRoute(ctx, route); err != nil {
		return nil, err
	}
	for _, client := range clients {
		p, err := c.print(ctx, client, User(client), route.flags())
		if err != nil {
			return nil, err
		}
		if route == HostList && p.NeedsOneAddress {
			omitted = append(omitted, client)
			continue
		}
		if err := c.followNotes(ctx, client, p); err != nil {
			return nil, err
		}
		if err := c.Add(ctx, client, route, p.Configuration); err != nil {
			return nil, err
		}
	}
	return omitted, nil
}

// followNotes does what a configuration needs besides its text.
func (c *Cluster) followNotes(ctx context.Context, client string, p printed) error {
	if err := c.setSysctls(p.Sysctls); err != nil {
		return err
	}
	return c.runAs(ctx, User(client), p.SQL)
}

// flags returns the flags of pgha db url for the route.
func (r Route) flags() []string {
	if r == LoadBalancer {
		return []string{"--host", balancerAddr}
	}
	return nil
}

// prepareRoute follows the manual.
func (c *Cluster) prepareRoute(ctx context.Context, route Route) (err error) {
	switch route {
	case Floating:
		c.undo = append(c.undo, "floating=")
		return c.set(ctx, "floating="+floatingAddr)
	case LoadBalancer:
		prober := lab.ClientAddr().String()
		c.undo = append(c.undo, "san-="+balancerAddr, "probes-="+prober)
		if err := c.set(ctx, "san+="+balancerAddr, "probes+="+prober); err != nil {
			return err
		}
		c.balancer, err = startBalancer(ctx, c.lab, c.log)
	}
	return err
}

// printed is the part of the output of pgha db url that an application needs.
type printed struct {
	Configuration   string   `json:"configuration"`
	SQL             string   `json:"sql"`
	Sysctls         []string `json:"sysctls"`
	NeedsOneAddress bool     `json:"needs_one_address"`
}

func (c *Cluster) print(ctx context.Context, client, user string, flags []string) (printed, error) {
	args := append([]string{"db", "url", "--json", "--user", user, "--client", client}, flags...)
	out, err := c.pgha(ctx, append(args, testbed.AppDatabase)...)
	if err != nil {
		return printed{}, err
	}
	var answer struct{ Client printed }
	if err := json.Unmarshal([]byte(out), &answer); err != nil {
		return printed{}, fmt.Errorf("read the configuration for %s: %w", client, err)
	}
	return answer.Client, nil
}

// runAs runs printed SQL, if there is any, as an application's developer would: with psql and the printed URL.
func (c *Cluster) runAs(ctx context.Context, user, sql string) error {
	if sql == "" {
		return nil
	}
	url, err := c.print(ctx, "libpq", user, nil)
	if err != nil {
		return err
	}
	// The URL's connect_timeout is short for a busy machine.
	return testbed.Until(ctx, sql, func() error {
		cmd := c.lab.Command(ctx, "psql", url.Configuration, "-Xqc", sql)
		cmd.Dir = c.dir
		cmd.Env = append(cmd.Env, environment()...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func (c *Cluster) set(ctx context.Context, settings ...string) error {
	_, err := c.pgha(ctx, append([]string{"config", "set", "--yes"}, settings...)...)
	return err
}

// pgha runs a command on a data node that is on.
func (c *Cluster) pgha(ctx context.Context, args ...string) (string, error) {
	host := dataNodes[0]
	if !c.bed.Host(host).Alive() {
		host = dataNodes[1]
	}
	return c.bed.Pgha(ctx, host, args...)
}
