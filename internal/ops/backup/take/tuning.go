package take

import (
	"context"
	"maps"
	"time"

	"pgha/internal/base/pace"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// releaseTask returns a data node's version of pgBackRest.
var releaseTask = node.Task[node.None, installedRelease]{Name: "backup-release", Timeout: 5 * time.Second}

type installedRelease struct {
	Release string `json:"release"`
}

// canUseBlocks reports whether this node's next backup may be block incremental.
func (t *Taker) canUseBlocks(ctx context.Context) bool {
	if !pgbackrest.SupportsBlocks(pgbackrest.InstalledRelease(ctx)) {
		return false
	}
	nodes := releaseTask.RunOnAll(ctx, t.n, node.None{})
	// An outage of the link to another site must not enlarge the backups.
	maps.DeleteFunc(nodes, func(name string, r node.Result[installedRelease]) bool { return r.Err != nil && t.n.InOtherSite(name) })
	return decideBlocks(nodes)
}

// decideBlocks reports whether every data node is known to restore block incremental backups. The answer may change between a
// full backup and its incremental backups: pgBackRest records the format of each file.
func decideBlocks(nodes map[string]node.Result[installedRelease]) bool {
	for _, answer := range nodes {
		if answer.Err != nil || !pgbackrest.SupportsBlocks(answer.Value.Release) {
			return false
		}
	}
	return len(nodes) > 0
}

// decideShare returns the pace of a backup. The first one of a repository does not yield, because nothing can be restored without it.
func decideShare(req Request, databaseBytes int64, earlier []pgbackrest.Backup) pace.Share {
	switch {
	case len(earlier) == 0:
		return pace.Unlimited
	case req.Routine:
		return pace.Scheduled.For(databaseBytes)
	}
	return pace.Manual.For(databaseBytes)
}

// archiveTimeout returns how long a backup waits for a backlog of WAL: one minute, and another for each GB of the database.
// A small backup is cheap to repeat, so it reports broken archiving early.
func archiveTimeout(databaseBytes int64) time.Duration {
	const maxMinutes = 20
	gigabytes := databaseBytes >> 30
	return time.Duration(min(1+gigabytes, maxMinutes)) * time.Minute
}
