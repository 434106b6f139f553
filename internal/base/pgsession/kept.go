package pgsession

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// keptWait is how long a caller waits for a [Kept] session that is in use, before it opens one of its own.
const keptWait = 500 * time.Millisecond

// Kept is a session that periodic checks share, because a login costs the server far more than their queries.
// The zero value is ready to use, also concurrently.
type Kept struct {
	once sync.Once
	turn chan struct{} // full while conn is in use
	conn *pgx.Conn
}

// Use calls read with the session, and opens it if necessary. read must leave the session's settings alone. It is called again if
// the session turns out to have ended, as after a restart of the server.
func (k *Kept) Use(ctx context.Context, connect func(context.Context) (*pgx.Conn, error), read func(*pgx.Conn) error) error {
	select {
	case k.turns() <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(keptWait):
		var own Kept
		defer own.Close(ctx)
		return own.Use(ctx, connect, read)
	}
	if k.conn != nil {
		if ended, err := k.call(ctx, read); err == nil || !ended || ctx.Err() != nil {
			return err
		}
	}
	conn, err := connect(ctx)
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	k.conn = conn
	_, err = k.call(ctx, read)
	return err
}

// call keeps the session only if read leaves it idle: an open transaction would hold locks and hold back VACUUM.
func (k *Kept) call(ctx context.Context, read func(*pgx.Conn) error) (ended bool, err error) {
	err = read(k.conn)
	ended = k.conn.IsClosed()
	if ended || k.conn.PgConn().IsBusy() || k.conn.PgConn().TxStatus() != 'I' {
		k.disconnect(ctx)
	}
	return ended, err
}

// Close ends the session once it is unused. A later Use opens another.
func (k *Kept) Close(ctx context.Context) {
	k.turns() <- struct{}{}
	k.disconnect(ctx)
	<-k.turn
}

func (k *Kept) disconnect(ctx context.Context) {
	if k.conn != nil {
		_ = k.conn.Close(context.WithoutCancel(ctx))
		k.conn = nil
	}
}

func (k *Kept) turns() chan struct{} {
	k.once.Do(func() { k.turn = make(chan struct{}, 1) })
	return k.turn
}
