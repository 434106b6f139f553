package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

// Sessions that PostgreSQL would wait for while nobody can write, when the primary changes.

const (
	// readersCatchUp is how long readers of changes have to take what is there.
	readersCatchUp = time.Second
	// endFor is how long the end of sessions may take in all, and before that the way to a
	// PostgreSQL that may hang.
	endFor = 3 * time.Second
	// unblockInterval is the time between two searches for sessions that delay a promotion.
	unblockInterval = 500 * time.Millisecond
)

// beforeStop has the sessions end that PostgreSQL would wait for, or that would see errors.
func (g *Keeper) beforeStop(ctx context.Context) error {
	return g.withPostgres(ctx, func(c *pgx.Conn) error {
		return errors.Join(g.quiesce(ctx, c), endReaders(ctx, c))
	})
}

// endReaders ends the readers of changes before this PostgreSQL stops: it would wait until
// each has confirmed everything. Their slots know what they lack. Who copies all of the WAL
// stays: commits are on it.
func endReaders(ctx context.Context, c *pgx.Conn) error {
	return endSessions(ctx, c, `SELECT CASE WHEN clock_timestamp() > $1
			OR sent_lsn >= CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END THEN pg_terminate_backend(pid) END
		FROM pg_stat_replication JOIN pg_replication_slots ON active_pid = pid WHERE slot_type = 'logical'`, time.Now().Add(readersCatchUp))
}

// replayBlockersSQL ends the sessions that can delay replay on a replica. Patroni and pgha use the Unix socket for short
// queries, so a session there ends only once its transaction has lasted a while.
const replayBlockersSQL = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
	WHERE pg_is_in_recovery() AND pid <> pg_backend_pid() AND datid IS NOT NULL AND backend_type IN ('client backend', 'walsender')
	AND (client_addr IS NOT NULL OR clock_timestamp() - xact_start > interval '1 s'
		OR $1 AND application_name NOT LIKE 'Patroni%' AND application_name <> 'pgha')`

// unblockPromotion ends sessions on this replica until its promotion is complete. PostgreSQL replays all WAL first, and waits
// for a conflicting session for max_standby_streaming_delay, which may be unlimited.
func (g *Keeper) unblockPromotion(ctx context.Context) {
	if g.unblocking.Swap(true) {
		return
	}
	defer g.unblocking.Store(false)
	for began, warned := time.Now(), false; ; {
		// With track_activities off, a session shows no transaction.
		everySession := time.Since(began) > endFor
		err := g.withPostgres(ctx, func(c *pgx.Conn) error { return endSessions(ctx, c, replayBlockersSQL, everySession) })
		if err != nil && !warned {
			warned = true
			g.n.Log.Warn("the promotion may wait for clients that read here", "err", err)
		}
		if !node.Sleep(ctx, unblockInterval) || !g.Gate.Status().Self {
			return
		}
		if kind := g.host.Watcher.Latest().Kind; kind == postgres.Primary || kind == postgres.Gone {
			return
		}
	}
}

func (g *Keeper) withPostgres(ctx context.Context, f func(*pgx.Conn) error) error {
	dial, cancel := context.WithTimeout(ctx, endFor)
	defer cancel()
	c, err := g.n.ConnectLocalPostgres(dial)
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	return f(c)
}

// endSessions has PostgreSQL end sessions until query, which does that, finds none any
// more. One whose client takes nothing hangs in telling it why, until it is ended again.
func endSessions(ctx context.Context, c *pgx.Conn, query string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, endFor)
	defer cancel()
	for {
		found, err := c.Exec(ctx, query, args...)
		if err != nil || found.RowsAffected() == 0 {
			return err
		}
		if !node.Sleep(ctx, drainPoll) {
			return fmt.Errorf("%d sessions have not ended within %s", found.RowsAffected(), endFor)
		}
	}
}
