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

// CA returns the cluster's CA certificate as host has it on its disk.
func (b *Bed) CA(host string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(b.Host(host).Path(config.CAPath(config.DefaultPaths())))
	if err != nil {
		return nil, fmt.Errorf("read the cluster's CA: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, errors.New("the cluster's CA is no certificate")
	}
	return pool, nil
}

// Dialer connects from where clients are; a lab is one.
type Dialer interface {
	Dial(ctx context.Context, network, addr string) (net.Conn, error)
}

var _ Dialer = (*lab.Lab)(nil)

// AppConfig connects as the application to port of a host, from where clients
// are, with sslmode=verify-full. A minute is enough for a busy machine, and for a
// primary that HAProxy waits for; who cannot wait bounds the context.
func AppConfig(l Dialer, pool *x509.CertPool, addr string, port uint16) (*pgx.ConnConfig, error) {
	c, err := pgx.ParseConfig(fmt.Sprintf("host=%s port=%d user=%s password=%s dbname=%s connect_timeout=60", addr, port, AppUser, AppPassword, AppDatabase))
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.TLSConfig = &tls.Config{RootCAs: pool, ServerName: addr, MinVersion: tls.VersionTLS12}
	c.Fallbacks = nil
	c.DefaultQueryExecMode = pgx.QueryExecModeExec // a pooler may give each statement another session
	c.DialFunc = func(ctx context.Context, network, a string) (net.Conn, error) { return l.Dial(ctx, network, a) }
	return c, nil
}

// Write is one attempt of a Writer.
type Write struct {
	ID       int64
	Via      string // address of the HAProxy
	Sent, At time.Time
	Err      error // nil: the commit was acknowledged
}

// Writer is an application that writes all the time: one row a transaction, on
// a connection that it keeps until it fails, through the HAProxy of one node
// and, when that fails, of the next.
type Writer struct {
	lab    Dialer
	pool   *x509.CertPool
	addrs  []string
	visits bool // it connects for each transaction
	waits  bool // for a minute, instead of trying elsewhere
	cancel context.CancelFunc
	done   chan struct{}

	mu     sync.Mutex
	writes []Write
	late   int // attempts that it no longer waits for
}

const (
	// writeTimeout is how long a Writer waits for an attempt before it makes the next;
	// a client that waits longer would hide an outage.
	writeTimeout = 2 * time.Second
	// lateTimeout bounds the attempt: on a machine that is short of time it may still
	// end well, and only how it ends tells that from a cluster that does not answer.
	lateTimeout = 15 * time.Second
	// visitTimeout is for one that waits.
	visitTimeout = time.Minute
)

// dialTimeout is how long a Writer waits for the TCP handshake of an attempt before it makes
// the next: a host that is gone does not answer, and a load balancer would not have chosen it.
const dialTimeout = 500 * time.Millisecond

// StartWriter begins to write through port 5432 of the hosts, the first one by
// preference. IDs start at base.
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

// StartVisitor begins to write through port 5432 of one host, on a new connection
// for each transaction, with more patience than an outage takes.
func (b *Bed) StartVisitor(ctx context.Context, base int64, host string) (*Writer, error) {
	pool, err := b.CA(host)
	if err != nil {
		return nil, err
	}
	w := &Writer{lab: b.Lab, pool: pool, addrs: []string{b.Addr(host)}, visits: true, waits: true}
	w.start(ctx, base)
	return w, nil
}

// StartHolder begins to write through port 5432 of one host, on one connection, with
// more patience than a switchover takes. It connects anew after an error alone.
func (b *Bed) StartHolder(ctx context.Context, base int64, host string) (*Writer, error) {
	pool, err := b.CA(host)
	if err != nil {
		return nil, err
	}
	w := &Writer{lab: b.Lab, pool: pool, addrs: []string{b.Addr(host)}, waits: true}
	w.start(ctx, base)
	return w, nil
}

// NewWriter begins to write through port 5432 of the addresses. It goes on when
// ctx ends, until Stop.
func NewWriter(ctx context.Context, d Dialer, pool *x509.CertPool, base int64, addrs ...string) *Writer {
	w := &Writer{lab: d, pool: pool, addrs: addrs}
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
		id, addr, used, sent := id, w.addrs[via], conn, time.Now()
		ended := make(chan *pgx.Conn, 1)
		patience, dialed := time.NewTimer(writeTimeout), func() {}
		switch {
		case w.waits:
			patience.Reset(2 * visitTimeout) // it has its own
		case conn == nil:
			patience.Reset(dialTimeout)
			dialed = func() { patience.Reset(time.Until(sent.Add(writeTimeout))) }
		}
		late.Go(func() {
			err := w.write(ctx, &used, addr, id, dialed)
			w.ended(ctx, Write{ID: id, Via: addr, Sent: sent, Err: err})
			ended <- used
		})
		select {
		case conn = <-ended:
			if conn == nil && !w.visits {
				via = (via + 1) % len(w.addrs)
			}
		case <-patience.C:
			// It may still end well, and counts by how it ends.
			w.countLate(1)
			late.Go(func() {
				closeConn(<-ended)
				w.countLate(-1)
			})
			conn, via = nil, (via+1)%len(w.addrs)
		}
		select {
		case <-ctx.Done():
		case <-time.After(w.pause()):
		}
	}
	closeConn(conn)
}

func (w *Writer) countLate(d int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.late += d
}

// ended notes how an attempt has ended, unless the writer's own end was its end.
func (w *Writer) ended(ctx context.Context, r Write) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil {
		r.At = time.Now()
		w.writes = append(w.writes, r)
	}
}

// pause is between two writes. They are to show every outage, and to leave the
// processors to the hosts, all of which are on this machine.
func (w *Writer) pause() time.Duration {
	if w.visits { // each takes PostgreSQL a process and a TLS handshake
		return 100 * time.Millisecond
	}
	return 50 * time.Millisecond
}

// write commits one row; a connection that has failed is not used again. It calls dialed
// after the TCP handshake of a new one.
func (w *Writer) write(ctx context.Context, conn **pgx.Conn, addr string, id int64, dialed func()) error {
	patience := lateTimeout
	if w.waits {
		patience = visitTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if *conn == nil {
		c, err := AppConfig(w.lab, w.pool, addr, 5432)
		if err != nil {
			return err
		}
		dial := c.DialFunc
		c.DialFunc = func(ctx context.Context, network, a string) (net.Conn, error) {
			defer dialed()
			return dial(ctx, network, a)
		}
		if *conn, err = pgx.ConnectConfig(ctx, c); err != nil {
			*conn = nil
			return err
		}
	}
	_, err := (*conn).Exec(ctx, "INSERT INTO t (id) VALUES ($1)", id)
	if err != nil || w.visits {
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
	_ = c.Close(ctx) // the server may be gone: that is what is being tested
}

// Stop ends the writer and returns all its attempts in order.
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

// Settle waits until all attempts have ended that the writer no longer waits for.
// It is for before a question whether any has failed.
func (w *Writer) Settle() {
	_ = Until(context.Background(), "late attempts to end", func() error { // they have their own bound
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.late > 0 {
			return fmt.Errorf("there are %d", w.late)
		}
		return nil
	})
}

// WaitAck waits for a commit that was sent after now.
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
		return fmt.Errorf("none yet: %w", orNothing(last))
	})
	return got, err
}

func orNothing(err error) error {
	if err == nil {
		return errors.New("nothing was tried")
	}
	return err
}

// Outage is the longest time without an acknowledged write.
func Outage(writes []Write) (longest time.Duration, from, to time.Time) {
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

// Lost returns the acknowledged ids that the primary does not have.
func (b *Bed) Lost(ctx context.Context, host string, writes []Write) ([]int64, error) {
	var out string
	err := Until(ctx, "a primary to ask for its rows", func() (err error) { // one may just be handing over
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
