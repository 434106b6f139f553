package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/node"
)

const (
	// beatEvery is the time between two heartbeats. Each is a commit, too: so that every
	// minute can be restored to.
	beatEvery = time.Minute
	// beatTimeout bounds one.
	beatTimeout = 10 * time.Second
)

const (
	beatSQL = `WITH old AS (DELETE FROM pgha.written WHERE at < clock_timestamp() - interval '15 days'),
beat AS (INSERT INTO pgha.heartbeat (at) VALUES (clock_timestamp()) ON CONFLICT (one) DO UPDATE SET at = excluded.at)
INSERT INTO pgha.written (at, next) VALUES (clock_timestamp(), txid_snapshot_xmax(txid_current_snapshot()))`
	// The row of heartbeat is one for ever.
	beatTableSQL = `CREATE SCHEMA IF NOT EXISTS pgha;
CREATE TABLE IF NOT EXISTS pgha.heartbeat (one boolean PRIMARY KEY DEFAULT true CHECK (one), at timestamptz NOT NULL);
COMMENT ON TABLE pgha.heartbeat IS 'Written by pgha once a minute while backups are on: it tells how much of the past a backup has.';
CREATE TABLE IF NOT EXISTS pgha.written (at timestamptz PRIMARY KEY, next bigint NOT NULL);
COMMENT ON TABLE pgha.written IS 'Written by pgha once a minute while backups are on: it tells how many transactions a restore takes back.'`
	newestBeatSQL = `SELECT at FROM pgha.heartbeat`
)

// missingCodes are PostgreSQL's codes for a schema and a table that are not there.
var missingCodes = []string{"3F000", "42P01"}

// Beat writes a heartbeat into the database once a minute, on the primary, while backups
// are on.
func (r *Restores) Beat(ctx context.Context) error {
	for node.Sleep(ctx, beatEvery) {
		writes := func() bool { return r.host.Engine() != nil && r.host.Owns() }
		var err error
		if writes() {
			err = r.beat(ctx)
		}
		// It may just be handing over.
		if err != nil && node.Sleep(ctx, 2*beatTimeout) {
			if err = nil; writes() {
				err = r.beat(ctx)
			}
		}
		r.n.PartProblem(ctx, api.CodeBackupHeartbeat, err)
	}
	return nil
}

func (r *Restores) beat(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, beatTimeout)
	defer cancel()
	conn, err := r.n.LocalPostgres(ctx)
	if err != nil {
		return fmt.Errorf("connect to write it: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return beatOn(ctx, conn)
}

// beatOn writes a heartbeat. It waits for no standby.
func beatOn(ctx context.Context, conn *pgx.Conn) error {
	if _, err := conn.Exec(ctx, "SET synchronous_commit = local"); err != nil {
		return err
	}
	_, err := conn.Exec(ctx, beatSQL)
	if !lacking(err) {
		return err
	}
	// Somebody else may make it at the same moment, as an operation beside the daemon.
	_, making := conn.Exec(ctx, beatTableSQL)
	if _, err = conn.Exec(ctx, beatSQL); err != nil && making != nil {
		return fmt.Errorf("make its table: %w", making)
	}
	return err
}

// lacking says whether an error is that of a table that is not there.
func lacking(err error) bool {
	var pg *pgconn.PgError
	return errors.As(err, &pg) && slices.Contains(missingCodes, pg.Code)
}
