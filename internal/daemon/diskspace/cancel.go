package diskspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

const (
	cancelTimeout = 10 * time.Second
	// notifyInterval limits the notifications about an application that repeats its query. Each cancellation is still an event.
	notifyInterval = 10 * time.Minute
	// largeDivisor defines large temporary files as a fraction of the disk's reserve.
	largeDivisor = 16
)

// stopOwner cancels the statement of the client that a process works for. An idle session, whose files belong to a cursor, ignores that
// and is terminated. A commit that waits for a replica is spared, because its client could be told of a success.
const stopOwner = `
SELECT pid, coalesce(usename, ''), coalesce(datname, ''), state = 'active',
       CASE WHEN state = 'active' THEN pg_cancel_backend(pid) ELSE pg_terminate_backend(pid) END
FROM pg_stat_activity
WHERE pid = (SELECT coalesce(leader_pid, pid) FROM pg_stat_activity WHERE pid = $1)
  AND backend_type = 'client backend' AND state IS NOT NULL AND wait_event IS DISTINCT FROM 'SyncRep'`

// decideCandidates returns the processes that may be stopped, the largest first, and the space to gain.
func decideCandidates(space diskuse.Space, files diskuse.Temporary) (pids []int, need uint64) {
	if space.Level() != diskuse.AboutToFill {
		return nil, 0
	}
	pids = slices.SortedFunc(maps.Keys(files), func(a, b int) int { return cmp.Or(cmp.Compare(files[b], files[a]), a-b) })
	pids = slices.DeleteFunc(pids, func(pid int) bool { return files[pid] < space.Reserve()/largeDivisor })
	return pids, 2*space.Reserve() - space.Free
}

// canceller stops the owners of temporary files.
type canceller struct {
	n                *node.Node
	notified, logged time.Time
}

// relieve cancels queries if the disk that holds dir is about to fill.
func (c *canceller) relieve(ctx context.Context, dir string, space diskuse.Space) {
	if space.Level() != diskuse.AboutToFill {
		return
	}
	stopped, err := stopOwners(ctx, c.n.ConnectLocalPostgres, space, diskuse.ListTemporary(c.n.Config.Postgres.DataDir, dir))
	if err != nil && time.Since(c.logged) >= time.Minute {
		c.logged = time.Now()
		c.n.Log.Warn("cannot cancel the queries whose temporary files fill the disk", "err", err)
	}
	if len(stopped) == 0 {
		return
	}
	text := fmt.Sprintf("temporary files were about to fill the disk (%s left): %s",
		config.FormatBytes(space.Free), strings.Join(stopped, "; "))
	if time.Since(c.notified) < notifyInterval {
		c.n.Event(api.EventFault, c.n.Config.Name, api.ActorPgha, "%s", text)
		return
	}
	c.notified = time.Now()
	c.n.DiskEmergency(api.EventFault, "%s", text)
}

// stopOwners stops as few sessions as necessary, and describes them. It omits their statements, which may contain secrets.
func stopOwners(
	ctx context.Context, connect func(context.Context) (*pgx.Conn, error), space diskuse.Space, files diskuse.Temporary,
) (stopped []string, _ error) {
	pids, need := decideCandidates(space, files)
	if len(pids) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, cancelTimeout)
	defer cancel()
	conn, err := connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	var freed uint64
	for _, pid := range pids {
		var session int
		var user, database string
		var active, signalled bool
		err := conn.QueryRow(ctx, stopOwner, pid).Scan(&session, &user, &database, &active, &signalled)
		if err != nil && !errors.Is(err, pgx.ErrNoRows) {
			return stopped, err
		}
		if !signalled {
			continue
		}
		action := "terminated the idle session"
		if active {
			action = "cancelled the query"
		}
		stopped = append(stopped, fmt.Sprintf("%s of %q in %q (process %d, %s)",
			action, user, database, session, config.FormatBytes(files[pid])))
		freed += files[pid]
		if freed >= need {
			break
		}
	}
	return stopped, nil
}
