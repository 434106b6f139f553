package maintain

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"
)

// fillTimeout ends the filling on a slow disk, or while commits wait for a lost replica. What is written by then still helps.
const fillTimeout = 2 * time.Second

// fillTargetSQL returns the position up to which the current segment is filled: its last sixteenth is left to the clients. It returns no
// row unless a shutdown would send a padded segment to a replica. A logical slot of this database would pass the filling on.
const fillTargetSQL = `SELECT position - position % size + size - size / 16
	FROM (SELECT setting::bigint FROM pg_settings WHERE name = 'wal_segment_size') s(size),
	LATERAL (SELECT CASE WHEN NOT pg_is_in_recovery() THEN (pg_current_wal_insert_lsn() - '0/0')::bigint END) p(position)
	WHERE position IS NOT NULL AND current_setting('archive_mode') <> 'off'
	AND EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming')
	AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database())`

// fillSQL writes up to 1 MB. Its commit waits for the synchronous replica, so a client's commit never queues behind more than that.
const fillSQL = `SELECT set_config('synchronous_commit', 'on', true), pg_logical_emit_message(true, 'pgha', repeat(' ', missing))
	FROM (SELECT least($1::bigint - (pg_current_wal_insert_lsn() - '0/0'), 1048576)::int) m(missing) WHERE missing > 0`

// FillSegment nearly fills the primary's current WAL segment, before a planned stop.
//
// With archive_mode on, a shutdown pads that segment, syncs it and sends all of it to the replica, while clients wait. This does the
// same work while they can still write. A checkpoint that follows also creates the next segment, which the shutdown would have to.
// A failure is only logged, because the stop works without the filling.
func FillSegment(ctx context.Context, log *slog.Logger, connect func(context.Context) (*pgx.Conn, error)) {
	if err := fillSegment(ctx, connect); err != nil {
		log.Info("the shutdown may take a little longer", "err", err)
	}
}

func fillSegment(ctx context.Context, connect func(context.Context) (*pgx.Conn, error)) error {
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	conn, err := connect(ctx) // a session of its own, because the timeout closes it
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var target int64
	err = conn.QueryRow(ctx, fillTargetSQL).Scan(&target)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the WAL position: %w", err)
	}
	for {
		written, err := conn.Exec(ctx, fillSQL, target)
		if err != nil {
			return fmt.Errorf("fill the WAL segment: %w", err)
		}
		if written.RowsAffected() == 0 {
			return nil
		}
	}
}
