package testbed

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/lab/demobed"
)

// Writer is a client that continuously commits one row per transaction. It keeps its connection until an error, then switches to
// the next node's HAProxy.
type Writer struct {
	demobed.Writer
	dialer       Dialer
	pool         *x509.CertPool
	addrs        []string
	connPerWrite bool // reconnect for each transaction
	noFailover   bool // wait up to a minute instead of trying another node

	mu           sync.Mutex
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
	w.Start(ctx, func(ctx context.Context) { w.run(ctx, base) })
}

func (w *Writer) run(ctx context.Context, id int64) {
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
			w.Record(ctx, Write{ID: id, Via: addr, Sent: sent, Err: err})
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
				demobed.CloseConn(<-done)
				w.countLate(-1)
			})
			conn, via = nil, (via+1)%len(w.addrs)
		}
		select {
		case <-ctx.Done():
		case <-time.After(w.writeInterval()):
		}
	}
	demobed.CloseConn(conn)
}

func (w *Writer) countLate(d int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lateAttempts += d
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
	_, err := (*conn).Exec(ctx, demobed.InsertSQL, id)
	if err != nil || w.connPerWrite {
		demobed.CloseConn(*conn)
		*conn = nil
	}
	return err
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

// NewSingleAddressWriter starts writing through port 5432 of one address, with a timeout that outlasts an outage.
func NewSingleAddressWriter(ctx context.Context, d Dialer, pool *x509.CertPool, base int64, addr string, connPerWrite bool) *Writer {
	w := &Writer{dialer: d, pool: pool, addrs: []string{addr}, connPerWrite: connPerWrite, noFailover: true}
	w.start(ctx, base)
	return w
}
