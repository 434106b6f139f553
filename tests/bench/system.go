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
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/lab"
	"pgha/internal/lab/testbed"
	"pgha/tests/faults"
)

// Ports are the same in both systems.
const (
	postgresPort, readWritePort = 5442, 5432
)

const witness = "witness"

var (
	dataHosts = []string{"n1", "n2"}
	allHosts  = []string{"n1", "n2", witness}
)

// system is one of the two that are measured, on a lab of its own.
type system interface {
	// up makes the cluster, with the application's user and database.
	up(ctx context.Context) error
	close() error
	hosts() *lab.Lab
	ca() *x509.CertPool // of PostgreSQL's certificates

	// made tells what it took to make the cluster.
	made() []Cost

	// look returns the primary's host if the cluster is whole, and otherwise an
	// error that says what is missing.
	look(ctx context.Context) (primary string, err error)
	switchover(ctx context.Context, from string) error
	// replicate says whether commits are to wait for the replica, as they do at first.
	replicate(ctx context.Context, primary string, synchronous bool) error
	// boot starts, on a host that was just powered on, what its units would.
	boot(ctx context.Context, host string) error
	// killEtcd kills the process that has the etcd member of a host in it. It is
	// started again as its unit would.
	killEtcd(ctx context.Context, host string) error
	// leadEtcd makes the host's member etcd's leader.
	leadEtcd(ctx context.Context, host string) error
	// phases of the last failover, where the system keeps them.
	phases(ctx context.Context, primary string) (*Phases, error)
}

// addHost adds one on which OpenSSL goes by what is built in. With the curves that a
// hardened machine may prefer, a connection costs several times as much.
func addHost(ctx context.Context, l *lab.Lab, name string, options lab.HostOptions) error {
	h, err := l.AddHost(ctx, name, options)
	if err == nil {
		_, err = h.Run(ctx, "mount", "--bind", os.DevNull, "/usr/lib/ssl/openssl.cnf")
	}
	return err
}

// cluster is a system that is up, and what clients have written to it.
type cluster struct {
	system
	name string
	ids  atomic.Int64
	// async: commits do not wait for the replica.
	async bool
	// instant: a row has switched to that profile.
	instant bool
	// pooled: clients come by way of the pooler.
	pooled bool
	// demand is that of the clients.
	demand demand
	// patience bounds a run; the usual when zero.
	patience time.Duration
	// restored is when the whole cluster was put back last.
	restored time.Time
	dir      string // for the histories of runs, if they are to be kept
}

// demand is what clients do; the usual when zero.
type demand struct {
	visitors int  // each with a write every visitorEvery
	stay     bool // they keep their sessions
	pooled   bool // with the pooler switched on
}

// healthy waits until the cluster is whole.
func (c *cluster) healthy(ctx context.Context) (primary string, err error) {
	err = testbed.Until(ctx, "a whole cluster", func() error {
		primary, err = c.look(ctx)
		return err
	})
	return primary, err
}

// target is what a client works on: a port of a host, from where dial dials.
func (c *cluster) target(host string, port uint16, dial func(context.Context, string, string) (net.Conn, error)) (faults.Target, error) {
	cfg, err := testbed.AppConfig(c.hosts(), c.ca(), c.hosts().Host(host).Addr().String(), port)
	if err != nil {
		return faults.Target{}, err
	}
	cfg.DialFunc = dial
	t := faults.Target{Config: cfg, Names: map[string]string{}, Routed: port == readWritePort}
	for _, h := range c.dataNodes() {
		t.Names[c.hosts().Host(h).Addr().String()] = h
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

// prepare makes the tables that clients write to.
func (c *cluster) prepare(ctx context.Context, primary string) error {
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

// rows returns the ids that a host's PostgreSQL has, from first on.
func (c *cluster) rows(ctx context.Context, host string, first int64) (map[int64]bool, error) {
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

// at is a port of a host.
func at(h *lab.Host, port int) string { return net.JoinHostPort(h.Addr().String(), strconv.Itoa(port)) }

// dataNodes are the cluster's hosts with PostgreSQL.
func (c *cluster) dataNodes() (names []string) {
	for _, h := range c.hosts().Hosts() {
		if h.Name() != witness {
			names = append(names, h.Name())
		}
	}
	return names
}

func other(host string) string {
	if host == dataHosts[0] {
		return dataHosts[1]
	}
	return dataHosts[0]
}
