package archivewal

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/heartbeat"
	"pgha/internal/pg/patroni"
)

// StallLimit ends the wait for the current WAL to reach the repository, once no file of a backlog arrives there. It outlasts the
// minute for which a lost data node blocks the archiving to local repositories.
const StallLimit = 90 * time.Second

// ErrDiscarded means that archive_command discards WAL, for example after the disk was nearly full. PostgreSQL considers that
// WAL archived.
var ErrDiscarded = errors.New("WAL is currently discarded instead of archived")

// OrWarn makes the primary archive all commits so far plus a new commit, because PostgreSQL reaches a target time only
// when it sees a later commit. On failure it warns, and the restore uses the WAL already archived.
func OrWarn(ctx context.Context, n *node.Node, leader string, run *ops.Run) {
	err := errors.New("there is no primary")
	if leader != "" {
		defer ReportIfSlow(run)()
		err = On(ctx, n, leader)
	}
	if err != nil && ctx.Err() == nil {
		run.Report("warning: the newest WAL is not in the repository (%v): the last minutes may be missing", err)
	}
}

// ReportIfSlow tells the operator what the operation waits for, unless stop is called within a few seconds.
func ReportIfSlow(run *ops.Run) (stop func() bool) {
	return time.AfterFunc(5*time.Second, func() { run.Report("waiting for the newest WAL to reach the repository") }).Stop
}

// On connects to the primary leader and applies [Switch].
func On(ctx context.Context, n *node.Node, leader string) error {
	ctx, cancel := stall.WithLimit(ctx, StallLimit)
	defer cancel()
	m, err := n.Member(leader)
	if err != nil {
		return err
	}
	conn, err := n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return Switch(ctx, conn)
}

// Switch commits a heartbeat, switches the WAL segment and waits until it is archived.
func Switch(ctx context.Context, conn *pgx.Conn) error {
	var file, command string
	if err := heartbeat.Write(ctx, conn); err != nil {
		return err
	}
	// Just after another switch, the result is a segment boundary, for which PostgreSQL 17 names the next, empty segment.
	if err := conn.QueryRow(ctx, "SELECT pg_walfile_name(pg_switch_wal() - 1), current_setting('archive_command')").Scan(&file,
		&command); err != nil {
		return err
	}
	if command == patroni.NoopArchiveCommand {
		return ErrDiscarded
	}
	var before, count int64
	return poll.Until(ctx, 100*time.Millisecond, 0, func() (archived bool, err error) {
		// Compare by WAL position, then by timeline (the first eight digits). A timeline begins in the segment where it leaves
		// its parent, and the parent's segment is archived first.
		err = conn.QueryRow(ctx, `SELECT coalesce(last_archived_wal ~ '^[0-9A-F]{24}' AND substr(last_archived_wal, 9, 16) || substr(last_archived_wal, 1, 8) >= substr($1, 9) || substr($1, 1, 8), false), archived_count FROM pg_stat_archiver`, file).Scan(&archived, &count)
		if err != nil {
			return false, errors.Join(context.Cause(ctx), err)
		}
		if count != before {
			before = count
			stall.Advance(ctx)
		}
		return archived, nil
	})
}
