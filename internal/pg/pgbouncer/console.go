package pgbouncer

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/neterr"
)

const drainPollInterval = 20 * time.Millisecond

// StopSignal makes PgBouncer start no new transactions and exit after the open transactions finish.
const StopSignal = syscall.SIGINT

// Console is a client for PgBouncer's admin console.
type Console struct {
	SocketDir string
	Port      uint16
	// Idle, if set, keeps a session between commands. With audit=on, a login for each would displace the clients' records in the log.
	Idle *IdleSession
}

// IdleSession holds at most one unused session of a [Console]. The zero value is ready.
type IdleSession struct{ conn atomic.Pointer[pgconn.PgConn] }

func (s *IdleSession) take() *pgconn.PgConn {
	if s == nil {
		return nil
	}
	return s.conn.Swap(nil)
}

// release keeps or closes conn.
func (s *IdleSession) release(ctx context.Context, conn *pgconn.PgConn) {
	if s == nil || conn.IsClosed() || !s.conn.CompareAndSwap(nil, conn) {
		_ = conn.Close(context.WithoutCancel(ctx))
	}
}

// Pools holds connection counts summed over all pools.
type Pools struct {
	Clients int // connected clients, excluding the console
	Waiting int // clients waiting for a server connection
	Servers int // connections to PostgreSQL
	idle    int // unused server connections
	opening int // server connections that are logging in
	Queues  []Queue
}

// Queue describes the clients of a pool that wait for a server connection.
type Queue struct {
	Database, User string
	Waiting        int
	Longest        time.Duration // longest wait
	Busy           int           // server connections in use in this pool
}

// query runs commands in order and returns the rows of the last command.
func (c Console) query(ctx context.Context, commands ...string) ([]map[string]string, error) {
	if conn := c.Idle.take(); conn != nil {
		rows, err := c.runAndRelease(ctx, conn, commands)
		if err == nil || ctx.Err() != nil {
			return rows, err
		}
		// PgBouncer may have restarted. All commands can be repeated.
	}
	cfg, err := pgconn.ParseConfig("")
	if err != nil {
		return nil, fmt.Errorf("prepare connection to PgBouncer: %w", err)
	}
	cfg.Host, cfg.Port = c.SocketDir, c.Port
	cfg.User, cfg.Database, cfg.Password = consoleUser, "pgbouncer", ""
	cfg.TLSConfig, cfg.Fallbacks, cfg.RuntimeParams = nil, nil, map[string]string{}
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, neterr.Describe("PgBouncer", err)
	}
	return c.runAndRelease(ctx, conn, commands)
}

func (c Console) runAndRelease(ctx context.Context, conn *pgconn.PgConn, commands []string) ([]map[string]string, error) {
	defer c.Idle.release(ctx, conn)
	var rows []map[string]string
	for _, command := range commands {
		results, err := conn.Exec(ctx, command).ReadAll()
		if err != nil {
			return nil, fmt.Errorf("run PgBouncer command %s: %w", command, err)
		}
		rows = nil
		for _, r := range results {
			for _, values := range r.Rows {
				row := map[string]string{}
				for i, f := range r.FieldDescriptions {
					row[f.Name] = string(values[i])
				}
				rows = append(rows, row)
			}
		}
	}
	return rows, nil
}

// Pools returns the connection counts. It succeeds as long as PgBouncer is alive.
func (c Console) Pools(ctx context.Context) (Pools, error) {
	rows, err := c.query(ctx, "SHOW POOLS")
	if err != nil {
		return Pools{}, err
	}
	return sumPools(rows)
}

func sumPools(rows []map[string]string) (Pools, error) {
	var p Pools
	for _, row := range rows {
		if row["database"] == "pgbouncer" || row["user"] == AuthUser && row["database"] == "" {
			continue
		}
		for column, dst := range map[string][]*int{
			"cl_active": {&p.Clients}, "cl_waiting": {&p.Clients, &p.Waiting},
			"sv_active": {&p.Servers}, "sv_login": {&p.Servers, &p.opening},
			"sv_idle": {&p.Servers, &p.idle}, "sv_used": {&p.Servers, &p.idle}, "sv_tested": {&p.Servers, &p.idle},
		} {
			n, err := strconv.Atoi(row[column])
			if err != nil {
				return p, fmt.Errorf("read PgBouncer's pools: column %s: %w", column, err)
			}
			for _, t := range dst {
				*t += n
			}
		}
		if row["cl_waiting"] != "0" {
			q := Queue{Database: row["database"], User: row["user"]}
			var seconds int
			for column, dst := range map[string]*int{"cl_waiting": &q.Waiting, "sv_active": &q.Busy, "maxwait": &seconds} {
				n, err := strconv.Atoi(row[column])
				if err != nil {
					return p, fmt.Errorf("read PgBouncer's pools: column %s: %w", column, err)
				}
				*dst = n
			}
			q.Longest = time.Duration(seconds) * time.Second
			p.Queues = append(p.Queues, q)
		}
	}
	return p, nil
}

// Version returns PgBouncer's version, such as 1.18.0.
func (c Console) Version(ctx context.Context) (string, error) {
	rows, err := c.query(ctx, "SHOW VERSION")
	if err != nil {
		return "", err
	}
	if len(rows) != 1 {
		return "", fmt.Errorf("query PgBouncer's version: got %d rows", len(rows))
	}
	return strings.TrimPrefix(rows[0]["version"], "PgBouncer "), nil
}

// LacksTracking reports whether PgBouncer runs and does not track extra_float_digits: see [Config.StartedWithoutTracking].
func (c Console) LacksTracking(ctx context.Context) (bool, error) {
	rows, err := c.query(ctx, "SHOW CONFIG")
	return err == nil && !slices.ContainsFunc(rows, func(row map[string]string) bool {
		return row["key"] == "track_extra_parameters" && strings.Contains(row["value"], "extra_float_digits")
	}), err
}

// Reload makes PgBouncer reread its files, including certificates.
func (c Console) Reload(ctx context.Context) error {
	_, err := c.query(ctx, "RELOAD")
	return err
}

// Drain makes PgBouncer close each server connection after its transaction, and waits until the idle connections are closed.
// Until Undrain, new connections are opened on demand and used once.
//
// PAUSE and RECONNECT are avoided: both abort a pending connection attempt, after which PgBouncer considers PostgreSQL down and
// returns errors to clients.
func (c Console) Drain(ctx context.Context) error {
	if _, err := c.query(ctx, "SET server_lifetime = 0"); err != nil {
		return err
	}
	return c.awaitNone(ctx, "idle connections", func(p Pools) int { return p.idle })
}

// awaitNone waits until count returns 0.
func (c Console) awaitNone(ctx context.Context, what string, count func(Pools) int) error {
	t := time.NewTicker(drainPollInterval)
	defer t.Stop()
	for {
		p, err := c.Pools(ctx)
		if err != nil || count(p) == 0 {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("PgBouncer still has %d %s: %w", count(p), what, context.Cause(ctx))
		case <-t.C:
		}
	}
}

// Reconnect makes PgBouncer replace each server connection once it is free, and forget the parameters of each pool's first login.
// It first waits for a moment without a pending connection attempt; see [Console.Drain].
func (c Console) Reconnect(ctx context.Context) error {
	if err := c.awaitNone(ctx, "pending logins", func(p Pools) int { return p.opening }); err != nil {
		return err
	}
	_, err := c.query(ctx, "RECONNECT")
	return err
}

// Undrain lets PgBouncer reuse server connections again after Drain.
func (c Console) Undrain(ctx context.Context) error {
	_, err := c.query(ctx, fmt.Sprintf("SET server_lifetime = %d", serverLifetime))
	return err
}

// IdleClients maps the address of each TCP client to whether the client neither has nor awaits a server connection.
func (c Console) IdleClients(ctx context.Context) (map[netip.AddrPort]bool, error) {
	rows, err := c.query(ctx, "SHOW CLIENTS")
	idle := map[netip.AddrPort]bool{}
	for _, row := range rows {
		if client, err := netip.ParseAddrPort(row["addr"] + ":" + row["port"]); err == nil {
			idle[client] = row["link"] == "" && (row["state"] == "active" || row["state"] == "idle")
		}
	}
	return idle, err
}

// Links maps the local port of each server connection that is in use to the address and port of its client.
func (c Console) Links(ctx context.Context) (map[string]string, error) {
	rows, err := c.query(ctx, "SHOW CLIENTS")
	if err != nil {
		return nil, err
	}
	clients := map[string]string{}
	for _, row := range rows {
		clients[row["ptr"]] = row["addr"] + ":" + row["port"]
	}
	rows, err = c.query(ctx, "SHOW SERVERS")
	links := map[string]string{}
	for _, row := range rows {
		links[row["local_port"]] = clients[row["link"]]
	}
	return links, err
}
