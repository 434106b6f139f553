package testbed

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/lab"
	"pgha/internal/model/config"
)

// Database, user and password of the application that a testbed runs.
const (
	AppUser     = "app"
	AppDatabase = "app"
	AppPassword = "not-a-secret-outside-of-the-lab"
)

// CreateApp makes the application's user, database and table, as an operator
// would: with pgha psql.
func (b *Bed) CreateApp(ctx context.Context, host string) error {
	for _, args := range AppSetup() {
		if _, err := b.Pgha(ctx, host, args...); err != nil {
			return fmt.Errorf("set up the application: %w", err)
		}
	}
	return nil
}

// AppSetup returns the arguments of the pgha commands that make the
// application's user, database and table.
func AppSetup() [][]string {
	var all [][]string
	for _, c := range [][]string{
		{"postgres", fmt.Sprintf("CREATE ROLE %s LOGIN PASSWORD '%s'", AppUser, AppPassword)},
		{"postgres", fmt.Sprintf("CREATE DATABASE %s OWNER %s", AppDatabase, AppUser)},
		{AppDatabase, fmt.Sprintf("SET ROLE %s; CREATE TABLE t (id bigint PRIMARY KEY, at timestamptz NOT NULL DEFAULT now())", AppUser)},
	} {
		all = append(all, []string{"psql", "-d", c[0], "-X", "-q", "-v", "ON_ERROR_STOP=1", "-c", c[1]})
	}
	return all
}

// CA returns the cluster's CA certificate, read from the host's disk.
func (b *Bed) CA(host string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(b.Host(host).Path(config.CAPath(config.DefaultPaths())))
	if err != nil {
		return nil, fmt.Errorf("read the cluster's CA: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, errors.New("the cluster's CA file contains no certificate")
	}
	return pool, nil
}

// Dialer connects from the clients' network. A lab implements it.
type Dialer interface {
	Dial(ctx context.Context, network, addr string) (net.Conn, error)
}

var _ Dialer = (*lab.Lab)(nil)

// AppConfig returns the application's connection settings for a host and port, with sslmode=verify-full. The one-minute connect
// timeout allows for a busy machine and for HAProxy waiting for a primary; use the context for a shorter limit.
func AppConfig(l Dialer, pool *x509.CertPool, addr string, port uint16) (*pgx.ConnConfig, error) {
	c, err := pgx.ParseConfig(fmt.Sprintf("host=%s port=%d user=%s password=%s dbname=%s connect_timeout=60",
		addr, port, AppUser, AppPassword, AppDatabase))
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.TLSConfig = &tls.Config{RootCAs: pool, ServerName: addr, MinVersion: tls.VersionTLS12}
	c.Fallbacks = nil
	c.DefaultQueryExecMode = pgx.QueryExecModeExec // a pooler may give each statement another session
	c.DialFunc = func(ctx context.Context, network, a string) (net.Conn, error) { return l.Dial(ctx, network, a) }
	return c, nil
}

const insertSQL = "INSERT INTO t (id) VALUES ($1)"

// Write is one attempt of a Writer.
type Write struct {
	ID       int64
	Via      string // address of the HAProxy
	Sent, At time.Time
	Err      error // nil: the commit was acknowledged
}

// Writer is a client that continuously commits one row per transaction. It keeps its connection until an error, then switches to
// the next node's HAProxy.
type Writer struct {
	dialer       Dialer
	pool         *x509.CertPool
	addrs        []string
	connPerWrite bool // reconnect for each transaction
	noFailover   bool // wait up to a minute instead of trying another node
	cancel       context.CancelFunc
	done         chan struct{}

	mu           sync.Mutex
	writes       []Write
	lateAttempts int // attempts still running in the background
}

const (
	// writeTimeout is how long a Writer waits before it starts the next attempt. A longer wait would hide an outage.
	writeTimeout = 2 * time.Second
	// attemptTimeout bounds the attempt itself. A late attempt may still succeed, and only its result distinguishes a busy
	// machine from an unresponsive cluster.
	attemptTimeout = 15 * time.Second
	// longAttemptTimeout replaces attemptTimeout if noFailover is set.
	longAttemptTimeout = time.Minute
)

// dialTimeout is how long a Writer waits for the TCP handshake before it starts the next attempt. An unreachable host does not
// answer, and a load balancer would not have chosen it.
const dialTimeout = 500 * time.Millisecond

// StartWriter starts writing through port 5432 of the hosts, preferring the first. IDs start at base.
func (b *Bed) StartWriter(ctx context.Context, base int64, hosts ...string) (*Writer, error) {
	pool, err := b.CA(hosts[0])
	if err != nil {
		return nil, err
	}
	var addrs []string
	for _, h := range hosts {
		addrs = append(addrs, b.Addr(h))
	}
	return NewWriter(ctx, b.Lab, pool, base, addrs...), nil
}

// StartConnPerWriteWriter starts writing through port 5432 of one host, with a new connection per transaction and a timeout that
// outlasts an outage.
func (b *Bed) StartConnPerWriteWriter(ctx context.Context, base int64, host string) (*Writer, error) {
	pool, err := b.CA(host)
	if err != nil {
		return nil, err
	}
	w := &Writer{dialer: b.Lab, pool: pool, addrs: []string{b.Addr(host)}, connPerWrite: true, noFailover: true}
	w.start(ctx, base)
	return w, nil
}

// StartSessionWriter starts writing through port 5432 of one host, with a timeout that outlasts a switchover. It reconnects only
// after an error.
func (b *Bed) StartSessionWriter(ctx context.Context, base int64, host string) (*Writer, error) {
	pool, err := b.CA(host)
	if err != nil {
		return nil, err
	}
	w := &Writer{dialer: b.Lab, pool: pool, addrs: []string{b.Addr(host)}, noFailover: true}
	w.start(ctx, base)
	return w, nil
}

// NewWriter starts writing through port 5432 of the addresses. It runs until Stop, even if ctx is canceled.
func NewWriter(ctx context.Context, d Dialer, pool *x509.CertPool, base int64, addrs ...string) *Writer {
	w := &Writer{dialer: d, pool: pool, addrs: addrs}
	w.start(ctx, base)
	return w
}

func (w *Writer) start(ctx context.Context, base int64) {
	w.done = make(chan struct{})
	ctx, w.cancel = context.WithCancel(context.WithoutCancel(ctx))
	go w.run(ctx, base)
}

func (w *Writer) run(ctx context.Context, id int64) {
	defer close(w.done)
	var late sync.WaitGroup
	defer late.Wait()
	var conn *pgx.Conn
	via := 0
	for ; ctx.Err() == nil; id++ {
		id, addr, attemptConn := id, w.addrs[via], conn
		sent := time.Now()
		done := make(chan *pgx.Conn, 1)
		timer, dialed := time.NewTimer(writeTimeout), func() {}
		switch {
		case w.noFailover:
			timer.Reset(2 * longAttemptTimeout) // the attempt times out first
		case conn == nil:
			timer.Reset(dialTimeout)
			dialed = func() { timer.Reset(time.Until(sent.Add(writeTimeout))) }
		}
		late.Go(func() {
			err := w.write(ctx, &attemptConn, addr, id, dialed)
			w.record(ctx, Write{ID: id, Via: addr, Sent: sent, Err: err})
			done <- attemptConn
		})
		select {
		case conn = <-done:
			if conn == nil && !w.connPerWrite {
				via = (via + 1) % len(w.addrs)
			}
		case <-timer.C:
			// The attempt may still succeed; its result is recorded later.
			w.countLate(1)
			late.Go(func() {
				closeConn(<-done)
				w.countLate(-1)
			})
			conn, via = nil, (via+1)%len(w.addrs)
		}
		select {
		case <-ctx.Done():
		case <-time.After(w.writeInterval()):
		}
	}
	closeConn(conn)
}

func (w *Writer) countLate(d int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lateAttempts += d
}

// record stores the result of an attempt, unless Stop interrupted it.
func (w *Writer) record(ctx context.Context, r Write) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil {
		r.At = time.Now()
		w.writes = append(w.writes, r)
	}
}

// writeInterval returns a delay that is short enough to reveal every outage but leaves CPU time to the hosts, which share this machine.
func (w *Writer) writeInterval() time.Duration {
	if w.connPerWrite { // each write costs a backend and a TLS handshake
		return 100 * time.Millisecond
	}
	return 50 * time.Millisecond
}

// write commits one row and discards the connection on failure. It calls dialed after the TCP handshake of a new connection.
func (w *Writer) write(ctx context.Context, conn **pgx.Conn, addr string, id int64, dialed func()) error {
	timeout := attemptTimeout
	if w.noFailover {
		timeout = longAttemptTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if *conn == nil {
		c, err := AppConfig(w.dialer, w.pool, addr, 5432)
		if err != nil {
			return err
		}
		dial := c.DialFunc
		c.DialFunc = func(ctx context.Context, network, a string) (net.Conn, error) {
			defer dialed()
			return dial(ctx, network, a)
		}
		*conn, err = pgx.ConnectConfig(ctx, c)
		if err != nil {
			*conn = nil
			return err
		}
	}
	_, err := (*conn).Exec(ctx, insertSQL, id)
	if err != nil || w.connPerWrite {
		closeConn(*conn)
		*conn = nil
	}
	return err
}

func closeConn(c *pgx.Conn) {
	if c == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_ = c.Close(ctx) // tests take the server down on purpose
}

// Stop stops the writer and returns all its attempts in order.
func (w *Writer) Stop() []Write {
	w.cancel()
	<-w.done
	return w.Writes()
}

// Writes returns the attempts so far, in order.
func (w *Writer) Writes() []Write {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]Write(nil), w.writes...)
}

// WaitLateAttempts waits for the attempts still running in the background. Call it before checking for failed writes.
func (w *Writer) WaitLateAttempts() {
	_ = Until(context.Background(), "late attempts to end", func() error { // attempts have their own timeout
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.lateAttempts > 0 {
			return fmt.Errorf("%d are still running", w.lateAttempts)
		}
		return nil
	})
}

// WaitAck waits until a commit sent after this call is acknowledged.
func (w *Writer) WaitAck(ctx context.Context) (Write, error) {
	since := time.Now()
	var got Write
	err := Until(ctx, "an acknowledged write", func() error {
		var last error
		for _, r := range w.Writes() {
			if r.Sent.Before(since) {
				continue
			}
			if r.Err == nil {
				got = r
				return nil
			}
			last = r.Err
		}
		return fmt.Errorf("none yet: %w", orNoAttempts(last))
	})
	return got, err
}

func orNoAttempts(err error) error {
	if err == nil {
		return errors.New("no write was attempted")
	}
	return err
}

// LongestOutage returns the longest interval without an acknowledged write.
func LongestOutage(writes []Write) (longest time.Duration, from, to time.Time) {
	var last time.Time
	for _, r := range writes {
		if r.Err != nil {
			continue
		}
		if gap := r.At.Sub(last); !last.IsZero() && gap > longest {
			longest, from, to = gap, last, r.At
		}
		last = r.At
	}
	return longest, from, to
}

// Acked returns the ids of the commits that were acknowledged.
func Acked(writes []Write) []int64 {
	var ids []int64
	for _, r := range writes {
		if r.Err == nil {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// Failed returns the attempts that failed.
func Failed(writes []Write) []Write {
	var out []Write
	for _, r := range writes {
		if r.Err != nil {
			out = append(out, r)
		}
	}
	return out
}

// LostCommits returns the acknowledged IDs that are missing on the primary.
func (b *Bed) LostCommits(ctx context.Context, host string, writes []Write) ([]int64, error) {
	var out string
	err := Until(ctx, "a primary to query", func() (err error) { // a switchover may be in progress
		out, err = b.Pgha(ctx, host, "psql", "-d", AppDatabase, "-X", "-A", "-t", "-c", "SELECT id FROM t")
		return err
	})
	if err != nil {
		return nil, err
	}
	have := map[string]bool{}
	for line := range strings.Lines(out) {
		have[strings.TrimSpace(line)] = true
	}
	var lost []int64
	for _, id := range Acked(writes) {
		if !have[fmt.Sprint(id)] {
			lost = append(lost, id)
		}
	}
	return lost, nil
}
