package demobed

import (
	"context"
	"net"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/poll"
	"pgha/internal/pg/drivers"
)

// writeInterval is short enough to reveal every outage but leaves CPU time to the hosts, which share this machine.
const writeInterval = 50 * time.Millisecond

// StartPrintedWriter starts writing through port 5432 of the addresses, as pgx does with the timers that pgha prints. It has no timeout
// of its own, and tries the addresses in the same order after each error. Its first session is on the first address. IDs start at
// base. caHost is the host that supplies the cluster's CA.
func (b *Bed) StartPrintedWriter(ctx context.Context, base int64, caHost string, timers drivers.Timers, addrs ...string) (*Writer, error) {
	pool, err := b.CA(caHost)
	if err != nil {
		return nil, err
	}
	first, err := AppConfig(b.Lab, pool, addrs[0], 5432)
	if err != nil {
		return nil, err
	}
	first.ConnectTimeout = timers.Connect
	first.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		return b.Lab.DialWith(ctx, timers.Dialer(), network, addr)
	}
	all := first.Copy()
	for _, addr := range addrs[1:] {
		tlsConfig := first.TLSConfig.Clone()
		tlsConfig.ServerName = addr
		all.Fallbacks = append(all.Fallbacks, &pgconn.FallbackConfig{Host: addr, Port: first.Port, TLSConfig: tlsConfig})
	}
	w := &Writer{}
	w.Start(ctx, func(ctx context.Context) { w.runPrinted(ctx, base, first, all) })
	return w, nil
}

// runPrinted connects with first until a commit has succeeded, because a slow login would otherwise skip the first address.
func (w *Writer) runPrinted(ctx context.Context, id int64, first, all *pgx.ConnConfig) {
	var conn *pgx.Conn
	for config := first; ctx.Err() == nil; id++ {
		attempt := Write{ID: id, Sent: time.Now()}
		if conn == nil {
			conn, attempt.Err = pgx.ConnectConfig(ctx, config)
		}
		if attempt.Err == nil {
			attempt.Via, _, _ = net.SplitHostPort(conn.PgConn().Conn().RemoteAddr().String())
			_, attempt.Err = conn.Exec(ctx, InsertSQL, id)
		}
		w.Record(ctx, attempt)
		if attempt.Err == nil {
			config = all
		} else {
			CloseConn(conn)
			conn = nil
		}
		poll.Sleep(ctx, writeInterval)
	}
	CloseConn(conn)
}
