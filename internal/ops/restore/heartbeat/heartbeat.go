package heartbeat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/pgsession"
)

const (
	// interval is the time between heartbeats. Each is a commit, which makes every minute a reachable target.
	interval = time.Minute
	// Timeout bounds a short query on the primary, such as the commit of a heartbeat.
	Timeout = 10 * time.Second
	// MaxAge limits how far the newest restored heartbeat may predate the target. Even an idle primary archives a
	// heartbeat every 4 minutes.
	MaxAge = 5 * time.Minute
)

const (
	heartbeatSQL = `WITH old AS (DELETE FROM pgha.written WHERE at NOT BETWEEN now() - interval '15 days' AND now() + interval '15 days'),
beat AS (INSERT INTO pgha.heartbeat (at) VALUES (clock_timestamp()) ON CONFLICT (one) DO UPDATE SET at = excluded.at)
INSERT INTO pgha.written (at, next) VALUES (clock_timestamp(), txid_snapshot_xmax(txid_current_snapshot()))`
	// pgha.heartbeat never has more than one row.
	heartbeatTableSQL = `CREATE SCHEMA IF NOT EXISTS pgha;
CREATE TABLE IF NOT EXISTS pgha.heartbeat (one boolean PRIMARY KEY DEFAULT true CHECK (one), at timestamptz NOT NULL);
COMMENT ON TABLE pgha.heartbeat IS 'Written by pgha regularly while backups are on: it tells how much of the past a backup has.';
CREATE TABLE IF NOT EXISTS pgha.written (at timestamptz PRIMARY KEY, next bigint NOT NULL);
COMMENT ON TABLE pgha.written IS 'Written by pgha regularly while backups are on: it tells how many transactions a restore takes back.'`
	lastHeartbeatSQL = `SELECT at FROM pgha.heartbeat`
)

// missingTableCodes are the SQLSTATEs for a missing schema and a missing table.
var missingTableCodes = []string{"3F000", "42P01"}

// Write commits a heartbeat without waiting for a standby.
func Write(ctx context.Context, conn *pgx.Conn) error {
	if _, err := conn.Exec(ctx, "SET synchronous_commit = local"); err != nil {
		return err
	}
	_, err := conn.Exec(ctx, heartbeatSQL)
	if !isMissingTable(err) {
		return err
	}
	// Another session, such as an operation's, may create the table concurrently.
	_, createErr := conn.Exec(ctx, heartbeatTableSQL)
	if _, err = conn.Exec(ctx, heartbeatSQL); err != nil && createErr != nil {
		return fmt.Errorf("create the heartbeat table: %w", createErr)
	}
	return err
}

func isMissingTable(err error) bool {
	var pg *pgconn.PgError
	return errors.As(err, &pg) && slices.Contains(missingTableCodes, pg.Code)
}

// Last returns the time of the newest restored heartbeat, or zero if there is no such table.
func Last(ctx context.Context, connect pgsession.Connector) (at time.Time, err error) {
	conn, err := connect(ctx, "postgres")
	if err != nil {
		return at, err
	}
	defer func() { _ = conn.Close(ctx) }()
	err = conn.QueryRow(ctx, lastHeartbeatSQL).Scan(&at)
	if isMissingTable(err) {
		return at, nil
	}
	return at, err
}
