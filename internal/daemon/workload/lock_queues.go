package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/pg/activity"
)

const (
	lockQueueAfter = time.Minute

	// A session that waits for a row holds a tuple lock, which names the table.
	awaitedTableSQL = `SELECT relation::regclass::text FROM pg_locks
 WHERE pid = ANY ($1) AND relation IS NOT NULL AND (NOT granted OR locktype = 'tuple') GROUP BY 1 ORDER BY count(*) DESC, 1 LIMIT 1`
)

// lockQueue is a first blocker and the clients that wait for it, directly or not.
type lockQueue struct {
	blocker     activity.Session
	clients     []int
	longestWait time.Duration
}

func (q lockQueue) subject() string {
	if q.blocker.PID == 0 {
		return "prepared " + api.Clip(q.blocker.Prepared)
	}
	return fmt.Sprint("session ", q.blocker.PID)
}

// lockQueues takes sessions in the order of the blocking tree.
func lockQueues(sessions []activity.Session) (queues []lockQueue) {
	for i, root := range sessions {
		if root.Blocks == 0 {
			continue
		}
		q := lockQueue{blocker: root}
		for _, s := range sessions[i+1:] {
			if s.Depth == 0 {
				break
			}
			if isBlockedClient(s) {
				q.clients = append(q.clients, s.PID)
				q.longestWait = max(q.longestWait, time.Duration(s.LockWaitSeconds*float64(time.Second)))
			}
		}
		if len(q.clients) > 0 {
			queues = append(queues, q)
		}
	}
	return queues
}

// isBlockedClient excludes the waits that are long by design: applications elect leaders with advisory locks, and a concurrent
// index build waits for all older transactions.
func isBlockedClient(s activity.Session) bool {
	return s.Type == "client backend" && !s.Internal && s.Wait != "Lock:advisory" && s.Wait != "Lock:virtualxid"
}

func (s server) describeQueue(ctx context.Context, q lockQueue) api.Condition {
	b := q.blocker
	place := fmt.Sprintf("in database %q", b.Database)
	var table string
	err := s.visit(ctx, b.Database, func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, awaitedTableSQL, q.clients).Scan(&table)
	})
	if err == nil { // the queue may have taken the last connection slot
		place = "on " + api.Printable(table) + " " + place
	}
	remedy := sessionRemedy(s.node, b)
	switch {
	case b.PID == 0:
		remedy = rollbackRemedy(b.Database, b.Prepared)
	case b.Wait == "IPC:SyncRep":
		remedy = "its commit waits for the synchronous replica: pgha doctor"
	case b.Internal || b.Type == "autovacuum worker": // a vacuum against wraparound would start again at once
		remedy = "let it finish, and cancel the first waiting statement: pgha top --node " + s.node
	}
	message := fmt.Sprintf("a lock queue %s has blocked clients for over a minute, %d now; its first blocker is %s",
		place, len(q.clients), b)
	return api.CodeLockQueue.New(message, remedy).About(q.subject())
}
