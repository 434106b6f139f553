package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/pg/activity"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

const (
	lockQueueAfter = time.Minute
	// connectionsHighAfter lets a burst pass, such as the overlap of two pools in a deployment.
	connectionsHighAfter = 30 * time.Second

	sessionCountsSQL = `
SELECT count(*) FILTER (WHERE wait_event_type = 'Lock' AND wait_event NOT IN ('advisory', 'virtualxid')), count(*),
       ` + postgres.ClientSlotsSQL + ` FROM pg_stat_get_activity(NULL) WHERE backend_type = 'client backend'`

	largestUserSQL = `
SELECT coalesce(usename, '')::text, coalesce(datname, '')::text, count(*), count(*) FILTER (WHERE state = 'idle')
  FROM pg_stat_activity WHERE backend_type = 'client backend' GROUP BY 1, 2 ORDER BY 3 DESC, 1, 2 LIMIT 1`

	// A session that waits for a row holds a tuple lock, which names the table.
	awaitedTableSQL = `SELECT relation::regclass::text FROM pg_locks
 WHERE pid = ANY ($1) AND relation IS NOT NULL AND (NOT granted OR locktype = 'tuple') GROUP BY 1 ORDER BY count(*) DESC, 1 LIMIT 1`
)

// sessionCheck finds lock queues, and connections near their limit.
type sessionCheck struct {
	server
	seen sightings
}

func (c *sessionCheck) find(ctx context.Context, now time.Time) (found api.Conditions, err error) {
	var waiting, used, slots int
	if err := c.queryRow(ctx, sessionCountsSQL, &waiting, &used, &slots); err != nil {
		return nil, fmt.Errorf("count sessions: %w", err)
	}
	var sessions []activity.Session
	if waiting > 0 {
		sessions, err = c.sessions(ctx)
		if err != nil {
			return nil, err
		}
	}
	seen := sightings{}
	for _, q := range lockQueues(sessions) {
		// Clients with a timeout give up and return, so a queue can be older than each of its waits.
		observed := seen.carry(c.seen, q.subject(), now)
		if max(observed, q.longestWait) >= lockQueueAfter && len(found) < maxFindings {
			found = append(found, c.describeQueue(ctx, q))
		}
	}
	if used*100 >= slots*api.ConnectionsWarning && seen.carry(c.seen, "connections", now) >= connectionsHighAfter {
		high, err := c.describeConnections(ctx, used, slots)
		if err != nil {
			return nil, err
		}
		found = append(found, high)
	}
	c.seen = seen
	return found, nil
}

func (s server) sessions(ctx context.Context) (all []activity.Session, err error) {
	err = s.read(ctx, func(conn *pgx.Conn) (err error) {
		all, err = activity.Sessions(ctx, conn)
		return err
	})
	return all, err
}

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

func (s server) describeConnections(ctx context.Context, used, slots int) (api.Condition, error) {
	var user, database string
	var count, idle int
	if err := s.queryRow(ctx, largestUserSQL, &user, &database, &count, &idle); err != nil {
		return api.Condition{}, fmt.Errorf("find the user with the most sessions: %w", err)
	}
	remedy := "most of them are busy; see what they wait for: pgha top --node " + s.node
	if idle*2 >= count {
		sql := "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE state = 'idle' AND usename = " + quoteLiteral(user) +
			" AND datname = " + quoteLiteral(database) + " AND " + activity.ExpendableSQL
		remedy = "shrink that application's pools; to close its idle sessions now, which lose their settings and temporary tables: " +
			"pgha psql --node " + s.node + " -c " + sqladmin.QuoteReadably(sql)
	}
	message := fmt.Sprintf("%d of %d connection slots are in use; user %q has %d in database %q, %d of them idle",
		used, slots, user, count, database, idle)
	return api.CodeConnectionsHigh.New(message, remedy), nil
}
