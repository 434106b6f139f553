package integrity

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// forkStallLimit is how long a check of a node that rejoins may go without progress.
const forkStallLimit = 2 * time.Minute

// The primary answers these tasks for a node that rejoins.
var (
	truncationsTask = node.Task[truncationsRequest, pgdata.Truncations]{Name: "find-truncations", StallLimit: forkStallLimit}
	timelinesTask   = node.Task[node.None, wal.History]{Name: "list-timelines", StallLimit: forkStallLimit}
	// copiesTask continues a search to the end of the WAL.
	copiesTask = node.Task[pgdata.CopySearch, copiesResult]{Name: "find-database-copies", StallLimit: forkStallLimit}
)

type truncationsRequest struct {
	Since uint64 `json:"since"`
}

type copiesResult struct {
	Search pgdata.CopySearch `json:"search"`
	// Unreadable says why the search is incomplete. Unlike after a failed task, it does not help to ask again.
	Unreadable string `json:"unreadable"`
}

// RegisterRewindTasks registers the primary's part of the checks around a rewind.
func RegisterRewindTasks(n *node.Node) {
	truncationsTask.Register(n, func(ctx context.Context, req truncationsRequest) (pgdata.Truncations, error) {
		var end uint64
		err := n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) error {
			return conn.QueryRow(ctx, "SELECT pg_current_wal_flush_lsn() - '0/0'").Scan(&end)
		})
		if err != nil {
			return nil, err
		}
		return pgdata.FindTruncations(ctx, n.Config.Postgres.DataDir, req.Since, end)
	})
	timelinesTask.Register(n, func(context.Context, node.None) (wal.History, error) {
		return pgdata.ReadTimelines(n.Config.Postgres.DataDir, 0)
	})
	copiesTask.Register(n, func(ctx context.Context, search pgdata.CopySearch) (copiesResult, error) {
		if err := search.ReadAll(ctx, n.Config.Postgres.DataDir); err != nil {
			return copiesResult{Unreadable: err.Error()}, context.Cause(ctx)
		}
		return copiesResult{Search: search}, nil
	})
}

// continueOn runs [copiesTask].
func continueOn(ctx context.Context, n *node.Node, m cluster.Member, search pgdata.CopySearch) (copiesResult, error) {
	result, err := copiesTask.RunOn(ctx, n, m, search)
	if isOlderVersion(err) {
		return copiesResult{Unreadable: m.Name + " runs an older pgha"}, nil
	}
	return result, err
}

// isOlderVersion reports whether the primary does not know a task.
func isOlderVersion(err error) bool {
	refusal, ok := errors.AsType[*cluster.Error](err)
	return ok && refusal.Code == cluster.CodeBadRequest
}
