package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// sealTimeout bounds the wait until the newest WAL is in the store.
const sealTimeout = time.Minute

// errGivenUp says that the primary archives its WAL to nowhere, as after the disk was nearly
// full: PostgreSQL takes it for stored.
var errGivenUp = errors.New("no WAL is kept now")

// seal has the primary archive all that it has committed until now, and a commit after it:
// PostgreSQL takes a time for reached when it sees a later one. Without that the past is
// shown all the same, as far as the store has it.
func seal(ctx context.Context, n *node.Node, leader string, run *ops.Run) {
	err := errors.New("there is no primary")
	if leader != "" {
		err = sealOn(ctx, n, leader)
	}
	if err != nil && ctx.Err() == nil {
		run.Say("the newest WAL is not in the store (%v): the last minutes may be missing", err)
	}
}

func sealOn(ctx context.Context, n *node.Node, leader string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, sealTimeout, fmt.Errorf("not archived within %s", sealTimeout))
	defer cancel()
	m, err := n.Member(leader)
	if err != nil {
		return err
	}
	conn, err := n.Postgres(ctx, m, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return sealWAL(ctx, conn)
}

// sealWAL commits a heartbeat, ends the WAL file with it, and waits until that is archived.
func sealWAL(ctx context.Context, conn *pgx.Conn) error {
	var file, command string
	if err := beatOn(ctx, conn); err != nil {
		return err
	}
	if err := conn.QueryRow(ctx, "SELECT pg_walfile_name(pg_switch_wal()), current_setting('archive_command')").Scan(&file, &command); err != nil {
		return err
	}
	if command == patroni.ArchiveNothing {
		return errGivenUp
	}
	for archived := false; !archived; {
		// By their place in the WAL, and then by their timeline, the first eight digits: one
		// begins in the file in which it has left another, and that one is archived first.
		err := conn.QueryRow(ctx, `SELECT coalesce(last_archived_wal ~ '^[0-9A-F]{24}' AND substr(last_archived_wal, 9, 16) || substr(last_archived_wal, 1, 8) >= substr($1, 9) || substr($1, 1, 8), false) FROM pg_stat_archiver`, file).Scan(&archived)
		if err != nil {
			return errors.Join(context.Cause(ctx), err)
		}
		if !archived && !node.Sleep(ctx, 100*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return nil
}
