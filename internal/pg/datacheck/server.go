package datacheck

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/pgsession"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
)

// replayStallTimeout is how long a replica that is behind may replay nothing.
const replayStallTimeout = 2 * time.Minute

const internalError = "XX000"

// Copy gives access to one server and its files.
type Copy struct {
	Name    string
	Connect pgsession.Connector // as a superuser
	// Probe and ReadWhole call [Probe] and [ReadWhole] on the server's host.
	Probe     func(context.Context, ProbeRequest) ([]Contents, error)
	ReadWhole func(ctx context.Context, files []string) ([][]byte, error)
}

// Server is the state of a running server.
type Server struct {
	Started          time.Time
	InRecovery       bool
	Checksums        bool
	ChecksumFailures int64  // as counted by PostgreSQL
	Written          uint64 // all changes before this WAL position are in the files
	// FilesCreated changes whenever a copy, a rewind or a restore writes the data directory. It is 0 if it is unknown.
	FilesCreated  int64
	tablespaceDir string
}

const inspectSQL = `
SELECT pg_postmaster_start_time(), pg_is_in_recovery(), current_setting('data_checksums') = 'on',
       (SELECT coalesce(sum(checksum_failures), 0)::int8 FROM pg_stat_database), redo_lsn - '0/0',
       format('PG_%s_%s', current_setting('server_version_num')::int / 10000, catalog_version_no),
       coalesce(extract(epoch FROM (pg_stat_file('global/pg_filenode.map', true)).change)::int8, 0),
       database_block_size = $1 AND blocks_per_segment = $2
  FROM pg_control_checkpoint(), pg_control_system(), pg_control_init()`

// Inspect returns the state of the copy's server.
func (c Copy) Inspect(ctx context.Context) (s Server, err error) {
	err = c.withSession(ctx, "postgres", func(conn *pgx.Conn) error {
		var usualSizes bool
		err := conn.QueryRow(ctx, inspectSQL, pageSize, pagesPerSegment).
			Scan(&s.Started, &s.InRecovery, &s.Checksums, &s.ChecksumFailures, &s.Written, &s.tablespaceDir, &s.FilesCreated, &usualSizes)
		if err == nil && !usualSizes {
			return errors.New("only pages of 8 kB in segments of 1 GB can be verified")
		}
		return err
	})
	return s, err
}

// IsCorruption reports whether PostgreSQL has refused a session or a query because of a damaged or missing file.
func IsCorruption(err error) bool {
	const dataCorrupted, indexCorrupted, undefinedFile = "XX001", "XX002", "58P01"
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if ok && pg.File == "relmapper.c" && pg.Code == internalError { // a wrong checksum has no code of its own
		return true
	}
	// A missing library has the same code as a missing relation, but does not come from the storage manager.
	return ok && (pg.Code == dataCorrupted || pg.Code == indexCorrupted || pg.Code == undefinedFile && pg.File == "md.c")
}

// ErrChanged is wrapped by the error of [Copy.RequireUnchanged].
var ErrChanged = errors.New("has restarted or changed its role during the verification")

// RequireUnchanged fails if the server has restarted or changed its role. Its files may then have been rewound or replaced.
func (c Copy) RequireUnchanged(ctx context.Context, before Server) error {
	now, err := c.Inspect(ctx)
	if err == nil && (!now.Started.Equal(before.Started) || now.InRecovery != before.InRecovery) {
		return fmt.Errorf("PostgreSQL on %s %w", c.Name, ErrChanged)
	}
	return err
}

// withSession keeps a session only while it is used, so that it blocks no DROP DATABASE.
func (c Copy) withSession(ctx context.Context, database string, use func(*pgx.Conn) error) error {
	conn, err := c.Connect(ctx, database)
	if err == nil {
		err = use(conn)
		_ = conn.Close(context.WithoutCancel(ctx))
	}
	if err != nil {
		return fmt.Errorf("ask PostgreSQL on %s: %w", c.Name, err)
	}
	return nil
}

// Checkpoint returns when the files of all copies have every change that the primary has made so far. The primary is the first copy.
func Checkpoint(ctx context.Context, copies []Copy) error {
	return checkpointAll(ctx, copies, writeCheckpoint)
}

func checkpointAll(ctx context.Context, copies []Copy, write func(context.Context, *pgx.Conn) error) error {
	var position uint64
	err := copies[0].withSession(ctx, "postgres", func(conn *pgx.Conn) error {
		if err := write(ctx, conn); err != nil {
			return err
		}
		return conn.QueryRow(ctx, "SELECT checkpoint_lsn - '0/0' FROM pg_control_checkpoint()").Scan(&position)
	})
	if err != nil {
		return err
	}
	for _, replica := range copies[1:] {
		err := replica.withSession(ctx, "postgres", func(conn *pgx.Conn) error {
			if err := awaitReplayPast(ctx, conn, position); err != nil {
				return err
			}
			return write(ctx, conn)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ErrCheckpoint means that a server cannot write its changes. That is so if the file of a changed relation is missing.
var ErrCheckpoint = errors.New("its checkpoint has failed; pgha logs postgres on that node shows why")

func writeCheckpoint(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, "CHECKPOINT")
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == internalError {
		return ErrCheckpoint
	}
	return err
}

// writeSpreadCheckpoint starts a backup and ends it at once, because no other statement requests such a checkpoint or restartpoint.
func writeSpreadCheckpoint(ctx context.Context, conn *pgx.Conn) error {
	sql := "SELECT pg_backup_start('pgha verification', false); SELECT pg_backup_stop(false)"
	if strings.HasPrefix(conn.PgConn().ParameterStatus("server_version"), "14") {
		sql = "SELECT pg_start_backup('pgha verification', false, false); SELECT pg_stop_backup(false, false)"
	}
	if _, err := conn.Exec(ctx, sql); err != nil { // a replica refuses without full_page_writes
		return writeCheckpoint(ctx, conn)
	}
	return nil
}

func awaitReplayPast(ctx context.Context, conn *pgx.Conn, position uint64) error {
	var previous uint64
	err := stall.Run(ctx, replayStallTimeout, func(ctx context.Context) error {
		return poll.Until(ctx, 20*time.Millisecond, 0, func() (bool, error) {
			var replayed uint64
			err := conn.QueryRow(ctx, "SELECT pg_last_wal_replay_lsn() - '0/0'").Scan(&replayed)
			if replayed > previous {
				previous = replayed
				stall.Advance(ctx)
			}
			return replayed > position, err
		})
	})
	if errors.Is(err, stall.ErrStalled) && ctx.Err() == nil {
		return fmt.Errorf("it has replayed no WAL for %s", replayStallTimeout)
	}
	return err
}
