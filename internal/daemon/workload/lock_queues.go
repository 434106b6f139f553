package workload

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/pg/activity"
)

const (
	lockQueueAfter = time.Minute
	// queueGap is how long a queue keeps its age while it is not seen, as between two blockers. Momentary waits bridge no gap.
	queueGap = 3 * sessionInterval

	// The awaited lock or a tuple lock names the table. A wait for a unique key or for a row's newer version has neither, and then the
	// table is known only if there is just one that the clients write to.
	awaitedTableSQL = `
WITH l AS (SELECT relation, granted, locktype, mode FROM pg_locks WHERE pid = ANY ($1) AND relation IS NOT NULL)
SELECT coalesce(
  (SELECT relation::regclass::text FROM l WHERE NOT granted OR locktype = 'tuple' GROUP BY 1 ORDER BY count(*) DESC, 1 LIMIT 1),
  (SELECT min(relation::regclass::text) FROM l JOIN pg_class c ON c.oid = relation
    WHERE relkind = 'r' AND mode <> 'AccessShareLock' HAVING count(DISTINCT relation) = 1), '')`
)

// lockQueue is a first blocker and the clients that wait for it, directly or not.
type lockQueue struct {
	blocker     activity.Session
	clients     []int
	longestWait time.Duration
	// slow names the members whose transaction is older than the last run. Without one, the queue is ordinary contention.
	slow        []string
	table       string // "" while it is unknown
	first, last time.Time
}

func (q lockQueue) subject() string {
	if q.table == "" {
		return q.blocker.Database
	}
	return api.Printable(q.blocker.Database + "." + q.table)
}

// findQueues times each queue across its blockers. It can be older than each of its waits: PostgreSQL starts a new wait for each
// holder, and clients with a timeout give up and return.
func (c *sessionCheck) findQueues(ctx context.Context, sessions []activity.Session, now time.Time) (found api.Conditions) {
	current, visitUntil := map[string]lockQueue{}, time.Now().Add(c.local.Timeout)
	for _, q := range lockQueues(sessions) {
		q.first, q.last = now.Add(-q.longestWait), now
		q.continueFrom(c.queues)
		if q.table == "" && time.Now().Before(visitUntil) {
			q.table = c.awaitedTable(ctx, q)
		}
		if earlier, known := c.queues[q.subject()]; known && earlier.first.Before(q.first) {
			q.first = earlier.first
		}
		if longer, known := current[q.subject()]; known {
			longer.slow = append(longer.slow, q.slow...)
			current[q.subject()] = longer
			continue
		}
		current[q.subject()] = q
		if now.Sub(q.first) >= lockQueueAfter {
			found = append(found, c.describeQueue(q))
		}
	}
	for subject, q := range c.queues {
		if _, lasts := current[subject]; !lasts && now.Sub(q.last) < queueGap && q.longestWait >= time.Second {
			q.slow = nil // these sessions may begin other transactions
			current[subject] = q
		}
	}
	c.queues = current
	return found
}

// continueFrom takes the table and the age of an earlier queue with which q shares a transaction.
func (q *lockQueue) continueFrom(earlier map[string]lockQueue) {
	for _, subject := range slices.Sorted(maps.Keys(earlier)) {
		e := earlier[subject]
		if slices.ContainsFunc(q.slow, func(member string) bool { return slices.Contains(e.slow, member) }) {
			q.table, q.first = e.table, e.first
		}
	}
}

func (q *lockQueue) addIfSlow(s activity.Session) {
	if s.Seconds >= sessionInterval.Seconds() {
		q.slow = append(q.slow, fmt.Sprint(s.PID, " ", s.Prepared))
	}
}

// lockQueues returns the queues with a slow member, the longest first. It takes sessions in the order of the blocking tree.
func lockQueues(sessions []activity.Session) (queues []lockQueue) {
	for i, root := range sessions {
		if root.Blocks == 0 {
			continue
		}
		q := lockQueue{blocker: root}
		q.addIfSlow(root)
		for _, s := range sessions[i+1:] {
			if s.Depth == 0 {
				break
			}
			if isBlockedClient(s) {
				q.addIfSlow(s)
				q.clients = append(q.clients, s.PID)
				q.longestWait = max(q.longestWait, time.Duration(s.LockWaitSeconds*float64(time.Second)))
			}
		}
		if len(q.clients) > 0 && len(q.slow) > 0 {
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

// awaitedTable returns "" after an error too, because the queue may have taken the last connection slot.
func (s server) awaitedTable(ctx context.Context, q lockQueue) (table string) {
	_ = s.visit(ctx, q.blocker.Database, func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, awaitedTableSQL, q.clients).Scan(&table)
	})
	return table
}

func (s server) describeQueue(q lockQueue) api.Condition {
	b := q.blocker
	place := fmt.Sprintf("in database %q", b.Database)
	if q.table != "" {
		place = "on " + api.Printable(q.table) + " " + place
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
	blocker := api.SessionHolder(b.PID)
	if b.PID == 0 {
		blocker = api.PreparedHolder(b.Prepared)
	}
	return api.CodeLockQueue.New(message, remedy).About(q.subject()).Involving(blocker)
}
