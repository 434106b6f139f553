package rolling

import (
	"context"
	"slices"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

// archiveForRestore makes the advised target restorable at once: a restore refuses a position whose file is not archived yet.
func archiveForRestore(ctx context.Context, n *node.Node, steps ops.Steps, primary switchover.Member) {
	const timeout = 20 * time.Second
	if !slices.ContainsFunc(primary.Data.Damage, spreadsThroughWAL) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := archiveCurrentFile(ctx, n); err != nil {
		steps.Report("warning: the newest WAL is not archived yet (%s): see pgha status before you restore", err)
	}
}

func archiveCurrentFile(ctx context.Context, n *node.Node) error {
	primary, err := n.Primary(ctx)
	if err != nil {
		return err
	}
	conn, err := n.ConnectPostgres(ctx, primary, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var file string
	if err := conn.QueryRow(ctx, "SELECT pg_walfile_name(pg_switch_wal() - 1)").Scan(&file); err != nil {
		return err
	}
	const archivedSQL = "SELECT NOT EXISTS (SELECT FROM pg_ls_archive_statusdir() WHERE name = $1)"
	return poll.Until(ctx, 100*time.Millisecond, 0, func() (isArchived bool, err error) {
		err = conn.QueryRow(ctx, archivedSQL, file+".ready").Scan(&isArchived)
		return isArchived, err
	})
}
