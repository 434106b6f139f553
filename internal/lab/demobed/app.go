package demobed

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

	"pgha/internal/model/config"
)

// Database, user and password of the application that a bed runs.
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

// InsertSQL is the transaction of a Writer.
const InsertSQL = "INSERT INTO t (id) VALUES ($1)"

// Write is one attempt of a Writer.
type Write struct {
	ID       int64
	Via      string // address of the HAProxy
	Sent, At time.Time
	Err      error // nil: the commit was acknowledged
}

// Writer is a client that continuously commits one row per transaction.
type Writer struct {
	cancel context.CancelFunc
	done   chan struct{}

	mu     sync.Mutex
	writes []Write
}

// Start calls run in the background. The context of run ends with Stop, and not with ctx.
func (w *Writer) Start(ctx context.Context, run func(context.Context)) {
	w.done = make(chan struct{})
	ctx, w.cancel = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(w.done)
		run(ctx)
	}()
}

// Record stores the result of an attempt, unless Stop interrupted it.
func (w *Writer) Record(ctx context.Context, r Write) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil {
		r.At = time.Now()
		w.writes = append(w.writes, r)
	}
}

// CloseConn closes c, if it is not nil, without waiting for an unresponsive server.
func CloseConn(c *pgx.Conn) {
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

// WaitAck waits until a commit sent after this call is acknowledged.
func (w *Writer) WaitAck(ctx context.Context) (Write, error) {
	since := time.Now()
	var got Write
	err := Until(ctx, "an acknowledged write", func() error {
		last := errors.New("no write was attempted")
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
		return fmt.Errorf("none yet: %w", last)
	})
	return got, err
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
