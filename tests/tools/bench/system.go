package main

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
	"pgha/tests/suites/faults"
)

// Ports are the same in all systems.
const (
	postgresPort, readWritePort = 5442, 5432
)

const witness = "witness"

var (
	dataHosts = []string{"n1", "n2"}
	allHosts  = []string{"n1", "n2", witness}
)

// system is a system under test, pgha or stock, in its own lab.
type system interface {
	// up makes the cluster, with the application's user and database.
	up(ctx context.Context) error
	close() error
	hosts() *lab.Lab
	ca() *x509.CertPool // of PostgreSQL's certificates

	// setupCosts returns the costs of creating the cluster.
	setupCosts() []Cost

	// checkHealth returns the primary's host, or an error that explains why the cluster is unhealthy.
	checkHealth(ctx context.Context) (primary string, err error)
	switchover(ctx context.Context, from string) error
	// psql runs statements in the application's database as the superuser on a host, and returns their output.
	psql(ctx context.Context, host string, statements ...string) (string, error)
	// setParameters changes PostgreSQL's parameters on all nodes and restarts the servers.
	setParameters(ctx context.Context, primary string, parameters map[string]string) error
	// enableBackups starts WAL archiving to a directory and takes the first backup.
	enableBackups(ctx context.Context, primary, dir string) error
	// boot starts the services of a host after power-on, as systemd would.
	boot(ctx context.Context, host string) error
	// killEtcd kills the process that runs a host's etcd member. It is restarted as systemd would.
	killEtcd(ctx context.Context, host string) error
	// moveEtcdLeader makes the host's member the etcd leader.
	moveEtcdLeader(ctx context.Context, host string) error
	// phases returns the phases of the last failover, if the system records them.
	phases(ctx context.Context, primary string) (*Phases, error)
}

// addHost adds a host on which OpenSSL uses its built-in defaults. The curves that a hardened machine may prefer make connections
// several times as expensive.
func addHost(ctx context.Context, l *lab.Lab, name string, options lab.HostOptions) error {
	h, err := l.AddHost(ctx, name, options)
	if err == nil {
		_, err = h.Run(ctx, "mount", "--bind", os.DevNull, "/usr/lib/ssl/openssl.cnf")
	}
	return err
}

// runPsql implements system.psql for a socket directory.
func runPsql(ctx context.Context, h *lab.Host, socketDir string, statements []string) (string, error) {
	args := []string{"-XAtq", "-v", "ON_ERROR_STOP=1", "-h", socketDir, "-p", strconv.Itoa(postgresPort), "-d", testbed.AppDatabase}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	out, err := h.RunAs(ctx, "postgres", "psql", args...)
	return strings.TrimSpace(out), err
}

// cluster is a running system and its benchmark state.
type cluster struct {
	system
	name    string
	ids     atomic.Int64
	instant bool // whether the profile is instant now
	demand  demand
	data    dataSet
	dir     string // holds the client histories
}

// demand describes the client load. The zero value is the default load.
type demand struct {
	clients      int // each writes once per clientInterval
	keepSessions bool
	pooled       bool // with the pooler switched on
}

func (c *cluster) awaitHealthy(ctx context.Context) (primary string, err error) {
	err = testbed.Until(ctx, "a whole cluster", func() error {
		primary, err = c.checkHealth(ctx)
		return err
	})
	return primary, err
}

// target returns a client target for a host's port, reached with dial.
func (c *cluster) target(host string, port uint16, dial func(context.Context, string, string) (net.Conn, error)) (faults.Target, error) {
	cfg, err := testbed.AppConfig(c.hosts(), c.ca(), c.hosts().Host(host).Addr().String(), port)
	if err != nil {
		return faults.Target{}, err
	}
	cfg.DialFunc = dial
	t := faults.Target{Config: cfg, ServerNames: map[string]string{}, ViaHAProxy: port == readWritePort}
	for _, h := range dataHosts {
		t.ServerNames[c.hosts().Host(h).Addr().String()] = h
	}
	return t, nil
}

// session logs in as the application at a host's own PostgreSQL.
func (c *cluster) session(ctx context.Context, host string) (*pgx.Conn, error) {
	t, err := c.target(host, postgresPort, c.hosts().Host(host).Dial)
	if err != nil {
		return nil, err
	}
	return pgx.ConnectConfig(ctx, t.Config)
}

// awaitTrue waits until a query returns true on a host.
func (c *cluster) awaitTrue(ctx context.Context, host, query string) error {
	return testbed.Until(ctx, query, func() error {
		out, err := c.psql(ctx, host, query)
		if err == nil && out != "t" {
			err = fmt.Errorf("the result is %q", out)
		}
		return err
	})
}

func (c *cluster) createTables(ctx context.Context, primary string) error {
	conn, err := c.session(ctx, primary)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	if _, err := conn.Exec(ctx, strings.Join(faults.Schema(1), "; ")); err != nil {
		return fmt.Errorf("make tables: %w", err)
	}
	return nil
}

// rowIDs returns the IDs stored on a host, starting at first.
func (c *cluster) rowIDs(ctx context.Context, host string, first int64) (map[int64]bool, error) {
	conn, err := c.session(ctx, host)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	rows, err := conn.Query(ctx, "SELECT id FROM fault_rows WHERE id >= $1", first)
	if err != nil {
		return nil, fmt.Errorf("read rows back: %w", err)
	}
	ids, err := pgx.CollectRows(rows, pgx.RowTo[int64])
	if err != nil {
		return nil, fmt.Errorf("read rows back: %w", err)
	}
	have := map[int64]bool{}
	for _, id := range ids {
		have[id] = true
	}
	return have, nil
}

func hostPort(h *lab.Host, port int) string {
	return net.JoinHostPort(h.Addr().String(), strconv.Itoa(port))
}

func otherDataNode(host string) string {
	if host == dataHosts[0] {
		return dataHosts[1]
	}
	return dataHosts[0]
}
