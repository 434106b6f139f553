package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/poll"
	"pgha/internal/pg/postgres"
)

// This file terminates sessions that would prolong the write outage when the primary changes.

const (
	// logicalCatchUpTimeout is how long logical replication consumers get to receive pending changes.
	logicalCatchUpTimeout = time.Second
	// terminateTimeout bounds the termination of sessions and, separately, connecting to a PostgreSQL that may hang.
	terminateTimeout = 3 * time.Second
	// unblockInterval is the time between two searches for sessions that delay a promotion.
	unblockInterval = 500 * time.Millisecond
)

// HasJustStoppedOnPurpose reports whether a planned stop of PostgreSQL has begun so recently that PostgreSQL cannot be expected back yet.
func (k *Keeper) HasJustStoppedOnPurpose() bool {
	const usualRestart = 5 * time.Second
	began := k.stopBeganAt.Load()
	return began != nil && time.Since(*began) < usualRestart
}

// beforeStop closes the sessions that would delay the shutdown or see errors.
func (k *Keeper) beforeStop(ctx context.Context) error {
	defer func() { k.stopBeganAt.Store(new(time.Now())) }()
	k.pauseBypass(ctx, stopNoticeDelay)
	defer k.pauseBypass(ctx, stopNoticeDelay)
	return k.withPostgres(ctx, func(c *pgx.Conn) error {
		return errors.Join(terminateSessions(ctx, c, postgres.TerminateCopiesSQL), k.quiesce(ctx, c), terminateLogicalSenders(ctx, c))
	})
}

// terminateLogicalSenders terminates logical WAL senders before a shutdown, which would wait until each consumer has confirmed
// all changes. Their slots keep their positions. Physical senders stay, because commits depend on them.
func terminateLogicalSenders(ctx context.Context, c *pgx.Conn) error {
	return terminateSessions(ctx, c, `SELECT CASE WHEN clock_timestamp() > $1
			OR sent_lsn >= CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END THEN pg_terminate_backend(pid) END
		FROM pg_stat_replication JOIN pg_replication_slots ON active_pid = pid WHERE slot_type = 'logical'`, time.Now().Add(logicalCatchUpTimeout))
}

// replayBlockersSQL ends the sessions that can delay replay on a replica. Patroni and pgha use the Unix socket for short
// queries, so a session there ends only once its transaction has lasted a while. If $1 is true, all but theirs end at once.
const replayBlockersSQL = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
	WHERE pg_is_in_recovery() AND pid <> pg_backend_pid() AND datid IS NOT NULL AND backend_type IN ('client backend', 'walsender')
	AND (client_addr IS NOT NULL OR clock_timestamp() - xact_start > interval '1 s'
		OR $1 AND application_name NOT LIKE 'Patroni%' AND application_name <> 'pgha')`

// unblockPromotion ends sessions on this replica until its promotion is complete. PostgreSQL replays all WAL first, and waits
// for a conflicting session for max_standby_streaming_delay, which may be unlimited.
func (k *Keeper) unblockPromotion(ctx context.Context) {
	if k.unblocking.Swap(true) {
		return
	}
	defer k.unblocking.Store(false)
	go k.delayFreeingWAL(ctx)
	for start, warned := time.Now(), false; ; {
		// With track_activities off, a session shows no transaction.
		everySession := time.Since(start) > terminateTimeout
		err := k.withPostgres(ctx, func(c *pgx.Conn) error { return terminateSessions(ctx, c, replayBlockersSQL, everySession) })
		if err != nil && !warned {
			warned = true
			k.n.Log.Warn("read-only sessions may delay the promotion", "err", err)
		}
		if !poll.Sleep(ctx, unblockInterval) || !k.n.HoldsLease() {
			return
		}
		if kind := k.deps.Watcher.Latest().Kind; kind == postgres.Primary || kind == postgres.Gone {
			return
		}
	}
}

// delayFreeingWAL keeps WAL segments open during a promotion. PostgreSQL deletes its recycled segments before it accepts writes, and
// the kernel frees the cache and the blocks of an open file only when the file is closed.
func (k *Keeper) delayFreeingWAL(ctx context.Context) {
	const maxSegments, delay = 1024, 3 * time.Second // 16 GB is the largest default of max_wal_size
	files := pgdata.OpenNewestSegments(k.n.Config.Postgres.DataDir, maxSegments)
	poll.Sleep(ctx, delay)
	for _, f := range files {
		_ = f.Close() // opened for reading
	}
}

func (k *Keeper) withPostgres(ctx context.Context, f func(*pgx.Conn) error) error {
	dialCtx, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()
	c, err := k.n.ConnectLocalPostgres(dialCtx)
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	return f(c)
}

// terminateSessions repeats a terminating query until it finds no sessions. A backend whose client does not read blocks while
// sending the error, until it is terminated again.
func terminateSessions(ctx context.Context, c *pgx.Conn, query string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()
	for {
		found, err := c.Exec(ctx, query, args...)
		if err != nil || found.RowsAffected() == 0 {
			return err
		}
		if !poll.Sleep(ctx, drainPollInterval) {
			return fmt.Errorf("%d sessions did not terminate within %s", found.RowsAffected(), terminateTimeout)
		}
	}
}
