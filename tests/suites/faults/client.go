package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// defaultClientTimeout applies separately to connecting and to each statement. A longer timeout would hide some outages and
// prolong others.
const defaultClientTimeout = 1500 * time.Millisecond

// Delays between operations, and after a failed operation.
const (
	defaultClientDelay = 15 * time.Millisecond
	clientErrorDelay   = 50 * time.Millisecond
)

// Target describes a client's server and workload.
type Target struct {
	Config      *pgx.ConnConfig   // its DialFunc determines the client's host
	ServerNames map[string]string // by address
	ViaHAProxy  bool
	Keys        []int // registers for every second operation; if empty, only appends

	// ReconnectInterval, if nonzero, starts one operation per interval, each in a new session, like an application without a
	// pool. After a slow operation the client skips the missed intervals, so that many clients stay staggered.
	ReconnectInterval time.Duration
	// Timeout applies separately to connecting and to each statement. Delay separates operations. Zero selects the default.
	Timeout, Delay time.Duration
	// Pooled makes the client retry like a connection pool: at once after its session was closed, and without Delay after other errors.
	Pooled bool
	// With is a WITH clause that adds work to each append. $1 is the row's ID.
	With string
}

// Client runs single-statement operations sequentially and records them.
type Client struct {
	name    string
	target  Target
	history *History
	ids     *atomic.Int64
	rng     *rand.Rand

	conn       *pgx.Conn
	raw        net.Conn
	lastValues map[int]int // by register
	stop       context.CancelFunc
	done       chan struct{}
}

// Schema returns the statements that create the clients' tables and reset the registers.
func Schema(registers int) []string {
	return []string{
		"CREATE TABLE IF NOT EXISTS fault_rows (id bigint PRIMARY KEY)",
		"CREATE TABLE IF NOT EXISTS fault_registers (key int PRIMARY KEY, value int NOT NULL)",
		fmt.Sprintf("INSERT INTO fault_registers SELECT k, 0 FROM generate_series(1, %d) k ON CONFLICT (key) DO UPDATE SET value = 0", registers),
	}
}

// StartClient starts a client that runs until Stop. Clients of one history share ids, the source of row IDs and register values.
func StartClient(name string, t Target, h *History, ids *atomic.Int64, seed uint64) *Client {
	ctx, cancel := context.WithCancel(context.Background())
	t.Timeout, t.Delay = cmp.Or(t.Timeout, defaultClientTimeout), cmp.Or(t.Delay, defaultClientDelay)
	c := &Client{
		name: name, target: t, history: h, ids: ids, rng: rand.New(rand.NewPCG(seed, seed)),
		lastValues: map[int]int{}, stop: cancel, done: make(chan struct{}),
	}
	go c.run(ctx)
	return c
}

// Stop stops the client after its current operation.
func (c *Client) Stop() {
	c.stop()
	<-c.done
}

func (c *Client) run(ctx context.Context) {
	defer close(c.done)
	defer c.abortSession()
	start := time.Now()
	for i := 0; ctx.Err() == nil; i++ {
		op := Op{Client: c.name, Routed: c.target.ViaHAProxy, Kind: Append, ID: c.ids.Add(1)}
		if i%2 == 1 && len(c.target.Keys) > 0 {
			c.chooseRegisterOp(&op)
		}
		op.Invoke = c.history.Now()
		hadSession := c.conn != nil
		err := c.execute(&op)
		op.Return = c.history.Now()
		op.Outcome = classifyOutcome(err)
		delay := c.target.Delay
		if err != nil {
			op.Err, delay = err.Error(), max(delay, clientErrorDelay)
		}
		if err != nil && c.target.Pooled {
			op.SessionClosed, delay = hadSession && c.conn == nil, clientErrorDelay
			if op.SessionClosed {
				delay = 0
			}
		}
		c.history.add(op)
		if interval := c.target.ReconnectInterval; interval > 0 {
			c.closeSession()
			delay = interval - time.Since(start)%interval
		}
		select {
		case <-ctx.Done():
		case <-time.After(delay):
		}
	}
}

func (c *Client) chooseRegisterOp(op *Op) {
	op.Key = c.target.Keys[c.rng.IntN(len(c.target.Keys))]
	op.Value = int(op.ID)
	switch c.rng.IntN(3) {
	case 0:
		op.Kind, op.Value = Read, 0
	case 1:
		op.Kind = Write
	default:
		op.Kind, op.Old = CAS, c.lastValues[op.Key]
	}
}

// noEffectError marks an error after which the operation is known to have had no effect.
type noEffectError struct{ error }

func (e noEffectError) Unwrap() error { return e.error }

var errInRecovery = noEffectError{errors.New("the server is a replica")}

// classifyOutcome maps an operation's error to its outcome. ERROR means that the statement was rolled back; FATAL may arrive
// after the commit.
func classifyOutcome(err error) Outcome {
	var noEffect noEffectError
	var pgErr *pgconn.PgError
	switch {
	case err == nil:
		return Acknowledged
	case errors.As(err, &noEffect), pgconn.SafeToRetry(err):
		return Refused
	case errors.As(err, &pgErr) && pgErr.Severity == "ERROR":
		return Refused
	}
	return Unknown
}

const (
	// returningServerSQL makes a statement return the server's address and current timeline.
	returningServerSQL = ` RETURNING host(inet_server_addr()), ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int`
	appendSQL          = `INSERT INTO fault_rows (id) VALUES ($1)` + returningServerSQL
	writeSQL           = `UPDATE fault_registers SET value = $2 WHERE key = $1` + returningServerSQL
	casSQL             = `UPDATE fault_registers SET value = $2 WHERE key = $1 AND value = $3` + returningServerSQL
	readSQL            = `SELECT host(inet_server_addr()), pg_is_in_recovery(), value FROM fault_registers WHERE key = $1`
)

func (c *Client) execute(op *Op) error {
	if err := c.connect(); err != nil {
		return noEffectError{err}
	}
	// Do not time out through a context: pgx would cancel the statement, and a commit that waits for the replica would become
	// visible before it is replicated.
	raw := c.raw
	timer := time.AfterFunc(c.target.Timeout, func() { _ = raw.Close() })
	defer timer.Stop()
	err := c.query(context.Background(), op)
	if c.conn.IsClosed() {
		c.abortSession()
	}
	return err
}

func (c *Client) query(ctx context.Context, op *Op) error {
	var addr string
	var err error
	switch op.Kind {
	case Append:
		err = c.conn.QueryRow(ctx, c.target.With+appendSQL, op.ID).Scan(&addr, &op.Timeline)
	case Write:
		err = c.conn.QueryRow(ctx, writeSQL, op.Key, op.Value).Scan(&addr, &op.Timeline)
	case CAS:
		err = c.conn.QueryRow(ctx, casSQL, op.Key, op.Value, op.Old).Scan(&addr, &op.Timeline)
		op.Swapped = err == nil
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		}
	case Read:
		var recovery bool
		if err = c.conn.QueryRow(ctx, readSQL, op.Key).Scan(&addr, &recovery, &op.Value); err == nil && recovery {
			return errInRecovery
		}
	}
	if err != nil {
		return err
	}
	op.Server = c.target.ServerNames[addr]
	if op.Kind != Append {
		c.lastValues[op.Key] = op.Value
	}
	return nil
}

// connect opens a session if there is none. Sessions on a replica are kept too, so that a promotion is observed from an existing session.
func (c *Client) connect() error {
	if c.conn != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.target.Timeout)
	defer cancel()
	cfg := c.target.Config.Copy()
	cfg.DefaultQueryExecMode = pgx.QueryExecModeExec // one round trip per statement
	dial := cfg.DialFunc
	var once sync.Once
	cfg.DialFunc = func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		err = errors.New("this session has its connection: no requests to cancel")
		once.Do(func() { conn, err = dial(ctx, network, addr) })
		if err == nil {
			c.raw = conn
		}
		return conn, err
	}
	conn, err := pgx.ConnectConfig(ctx, cfg)
	if err != nil {
		return err
	}
	c.conn = conn
	return nil
}

// closeSession closes the session cleanly.
func (c *Client) closeSession() {
	if c.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.conn.Close(ctx) // the operation is already over
	c.conn = nil
}

func (c *Client) abortSession() {
	if c.conn == nil {
		return
	}
	_ = c.raw.Close() // before pgx sends Terminate to a possibly frozen server
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.conn.Close(ctx)
	c.conn = nil
}
