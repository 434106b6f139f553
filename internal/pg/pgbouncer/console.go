package pgbouncer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const emptyPoll = 20 * time.Millisecond

// StopSignal has PgBouncer begin no more transactions, and end when those under way
// have ended.
const StopSignal = syscall.SIGINT

// Console speaks to a running PgBouncer.
type Console struct {
	SocketDir string
	Port      uint16
}

// Pools sums up what PgBouncer has to do.
type Pools struct {
	Clients int // connected, the console's not counted
	Waiting int // of them, for a connection to PostgreSQL
	Servers int // connections to PostgreSQL
	idle    int // of them, with nobody who uses them
	Queues  []Queue
}

// Queue is of clients that wait for a connection to PostgreSQL.
type Queue struct {
	Database, User string
	Waiting        int
	Longest        time.Duration // that one of them has waited
	Busy           int           // connections in use by others of the same user and database
}

// do runs commands one after the other, and returns the rows of the last.
func (c Console) do(ctx context.Context, commands ...string) ([]map[string]string, error) {
	cfg, err := pgconn.ParseConfig("")
	if err != nil {
		return nil, fmt.Errorf("prepare connection to PgBouncer: %w", err)
	}
	cfg.Host, cfg.Port, cfg.User, cfg.Database, cfg.Password = c.SocketDir, c.Port, consoleUser, "pgbouncer", ""
	cfg.TLSConfig, cfg.Fallbacks, cfg.RuntimeParams = nil, nil, map[string]string{}
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to PgBouncer: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var rows []map[string]string
	for _, command := range commands {
		results, err := conn.Exec(ctx, command).ReadAll()
		if err != nil {
			return nil, fmt.Errorf("ask PgBouncer for %s: %w", command, err)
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

// Pools asks what PgBouncer has to do. It answers while PgBouncer lives.
func (c Console) Pools(ctx context.Context) (Pools, error) {
	rows, err := c.do(ctx, "SHOW POOLS")
	if err != nil {
		return Pools{}, err
	}
	return sum(rows)
}

func sum(rows []map[string]string) (Pools, error) {
	var p Pools
	for _, row := range rows {
		if row["database"] == "pgbouncer" || row["user"] == AuthUser && row["database"] == "" {
			continue
		}
		for column, to := range map[string][]*int{
			"cl_active": {&p.Clients}, "cl_waiting": {&p.Clients, &p.Waiting},
			"sv_active": {&p.Servers}, "sv_login": {&p.Servers},
			"sv_idle": {&p.Servers, &p.idle}, "sv_used": {&p.Servers, &p.idle}, "sv_tested": {&p.Servers, &p.idle},
		} {
			n, err := strconv.Atoi(row[column])
			if err != nil {
				return p, fmt.Errorf("read PgBouncer's pools: column %s: %w", column, err)
			}
			for _, t := range to {
				*t += n
			}
		}
		if row["cl_waiting"] != "0" {
			q := Queue{Database: row["database"], User: row["user"]}
			var seconds int
			for column, to := range map[string]*int{"cl_waiting": &q.Waiting, "sv_active": &q.Busy, "maxwait": &seconds} {
				n, err := strconv.Atoi(row[column])
				if err != nil {
					return p, fmt.Errorf("read PgBouncer's pools: column %s: %w", column, err)
				}
				*to = n
			}
			q.Longest = time.Duration(seconds) * time.Second
			p.Queues = append(p.Queues, q)
		}
	}
	return p, nil
}

// CheckTools returns an error while pg_dump or pg_restore has a transaction open. Their settings do not outlive the reset
// in the mode [Transaction], and they do not notice. A console that does not answer is left to the health check.
func (c Console) CheckTools(ctx context.Context) error {
	rows, _ := c.do(ctx, "SHOW SERVERS")
	for _, row := range rows {
		if tool := row["application_name"]; tool == "pg_dump" || tool == "pg_restore" {
			return fmt.Errorf("%s of database %q runs through the pooler, which resets its settings, so the result may be incomplete: "+
				"run it again through the direct port, see pgha help pooler", tool, row["database"])
		}
	}
	return nil
}

// Version asks PgBouncer for its version, such as 1.18.0.
func (c Console) Version(ctx context.Context) (string, error) {
	rows, err := c.do(ctx, "SHOW VERSION")
	if err != nil {
		return "", err
	}
	if len(rows) != 1 {
		return "", fmt.Errorf("ask PgBouncer for its version: %d answers", len(rows))
	}
	return strings.TrimPrefix(rows[0]["version"], "PgBouncer "), nil
}

// Reload has PgBouncer read its files again, certificates too.
func (c Console) Reload(ctx context.Context) error {
	_, err := c.do(ctx, "RELOAD")
	return err
}

// Empty has each connection to PostgreSQL closed after its transaction, and waits
// until those that nobody uses are closed. New ones are made as they are needed,
// and used once, until Fill is called.
//
// PAUSE and RECONNECT are not used: both end the attempt to connect that is under
// way, upon which PgBouncer takes PostgreSQL for gone, and answers clients with
// errors.
func (c Console) Empty(ctx context.Context) error {
	if _, err := c.do(ctx, "SET server_lifetime = 0"); err != nil {
		return err
	}
	t := time.NewTicker(emptyPoll)
	defer t.Stop()
	for {
		p, err := c.Pools(ctx)
		if err != nil {
			return err
		}
		if p.idle == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until PgBouncer has closed its connections: %w", errors.Join(context.Cause(ctx), fmt.Errorf("%d are left", p.idle)))
		case <-t.C:
		}
	}
}

// Fill ends what Empty has begun.
func (c Console) Fill(ctx context.Context) error {
	_, err := c.do(ctx, fmt.Sprintf("SET server_lifetime = %d", lifetime))
	return err
}
