package maintain

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/pgsession"
)

const sequenceTimeout = 30 * time.Second

// ErrSequenceBroken reports an unlogged sequence that is unusable and could not be repaired.
var ErrSequenceBroken = errors.New("nextval fails until the sequence is repaired or created again")

// SequenceRepair makes unlogged sequences usable after one recovery of a server.
//
// PostgreSQL replays the init fork of a new unlogged sequence into shared buffers and does not flush it (seq_redo).
// At the end of recovery it copies the fork's file to the main fork (ResetUnloggedRelations). Without a restartpoint
// in between, the copy is a page of zeros, and every command that reads the sequence fails, including ALTER SEQUENCE.
type SequenceRepair struct {
	server  pgsession.Local
	checked map[string]bool // by database
}

// NewSequenceRepair returns a SequenceRepair for a server that has left recovery. server.User must be a superuser.
func NewSequenceRepair(server pgsession.Local) *SequenceRepair {
	server.Timeout = sequenceTimeout
	return &SequenceRepair{server, map[string]bool{}}
}

// Run restarts each broken sequence at its START value, and returns their names. It never changes a working sequence.
// After an error, the next call visits only the databases that failed.
func (r *SequenceRepair) Run(ctx context.Context) (repaired []string, err error) {
	conn, err := r.server.Open(ctx, "postgres", nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	var databases []string
	var version int
	// The applications' databases come first.
	err = conn.QueryRow(ctx, `SELECT array_agg(datname::text ORDER BY oid DESC), current_setting('server_version_num')::int
FROM pg_database WHERE `+pgsession.Connectable).Scan(&databases, &version)
	if err != nil {
		return nil, fmt.Errorf("list databases: %w", err)
	}
	// A new primary may have no standby yet, and the application's event triggers must not reject the repair.
	options := map[string]string{"synchronous_commit": "local", "session_replication_role": "replica"}
	if version >= 170000 {
		options["event_triggers"] = "off"
	}
	var errs []error
	for _, database := range databases {
		if r.checked[database] {
			continue
		}
		names, err := r.repairDatabase(ctx, database, options)
		if pgsession.IsGone(err) {
			continue
		}
		repaired = append(repaired, names...)
		errs = append(errs, err)
		r.checked[database] = err == nil
	}
	return repaired, errors.Join(errs...)
}

type unloggedSequence struct {
	OID, File    uint32
	Schema, Name string
	Start        int64
}

func (r *SequenceRepair) repairDatabase(ctx context.Context, database string, options map[string]string) (repaired []string, err error) {
	conn, err := r.server.Open(ctx, database, options)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	rows, _ := conn.Query(ctx, `SELECT c.oid, relfilenode, nspname::text, c.oid::regclass::text, seqstart
FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN pg_namespace n ON n.oid = relnamespace WHERE relpersistence = 'u' ORDER BY 1`)
	sequences, err := pgx.CollectRows(rows, pgx.RowToStructByPos[unloggedSequence]) // also returns the error of Query
	if err != nil {
		return nil, fmt.Errorf("list the unlogged sequences of database %s: %w", database, err)
	}
	var readErr, repairErr error
	for _, s := range sequences {
		name := database + "." + s.Name
		_, err := conn.Exec(ctx, "SELECT pg_sequence_last_value($1::oid)", s.OID)
		if !isZeroedSequence(err) {
			if err != nil {
				readErr = fmt.Errorf("read sequence %s: %w", name, err)
			}
			continue
		}
		if err := pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return s.replaceFile(ctx, tx) }); err != nil {
			repairErr = fmt.Errorf("repair sequence %s: %w; %w", name, err, ErrSequenceBroken)
			continue
		}
		repaired = append(repaired, name)
	}
	return repaired, errors.Join(repairErr, readErr)
}

// isZeroedSequence recognizes the error for a page of zeros. PostgreSQL does not translate this message.
func isZeroedSequence(err error) bool {
	var pg *pgconn.PgError
	return errors.As(err, &pg) && pg.Code == "XX000" &&
		strings.HasPrefix(pg.Message, "bad magic number in sequence ") && strings.HasSuffix(pg.Message, ": 00000000")
}

// replaceFile swaps files with a new sequence, so that the OID, options, privileges and dependent objects remain.
// It takes no exclusive lock, which a prepared transaction could block indefinitely: no session can use the old file.
func (s unloggedSequence) replaceFile(ctx context.Context, tx pgx.Tx) error {
	spare := pgx.Identifier{s.Schema, "pgha_" + rand.Text()}.Sanitize()
	create := fmt.Sprintf("CREATE UNLOGGED SEQUENCE %s MINVALUE %d START %d", spare, int64(math.MinInt64), s.Start)
	if _, err := tx.Exec(ctx, create); err != nil {
		return err
	}
	swapped, err := tx.Exec(ctx, `UPDATE pg_class c SET relfilenode = other.relfilenode, reltablespace = other.reltablespace
FROM pg_class other WHERE c.oid = $1 AND c.relfilenode = $2 AND other.oid = $3::text::regclass
	OR c.oid = $3::text::regclass AND other.oid = $1`, s.OID, s.File, spare)
	if err != nil {
		return err
	}
	if swapped.RowsAffected() != 2 {
		return errors.New("another session has changed the sequence")
	}
	_, err = tx.Exec(ctx, "DROP SEQUENCE "+spare)
	return err
}
