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
	// connectionsHighAfter lets a burst pass, such as the overlap of two pools in a deployment.
	connectionsHighAfter = 30 * time.Second

	sessionCountsSQL = `
SELECT count(*) FILTER (WHERE wait_event_type = 'Lock' AND wait_event NOT IN ('advisory', 'virtualxid')), count(*),
       ` + postgres.ClientSlotsSQL + ` FROM pg_stat_get_activity(NULL) WHERE backend_type = 'client backend'`

	largestUserSQL = `
SELECT coalesce(usename, '')::text, coalesce(datname, '')::text, count(*), count(*) FILTER (WHERE state = 'idle')
  FROM pg_stat_activity WHERE backend_type = 'client backend' GROUP BY 1, 2 ORDER BY 3 DESC, 1, 2 LIMIT 1`
)

// sessionCheck finds lock queues, and connections near their limit.
type sessionCheck struct {
	server
	seen   sightings
	queues map[string]lockQueue // of the recent runs, by subject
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
	found = c.findQueues(ctx, sessions, now)
	seen := sightings{}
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
		action, command := "close its idle sessions now", "pgha psql --node "+s.node+" -c "+sqladmin.QuoteReadably(sql)
		// A pool would take the slots again at once, and keep every other client out.
		if limit := slots * 2 / 3; used*100 >= slots*api.ConnectionsCritical && count > limit {
			alter := fmt.Sprintf("ALTER ROLE %s CONNECTION LIMIT %d", pgx.Identifier{user}.Sanitize(), limit)
			action = fmt.Sprintf("limit the user to %d sessions from now on, and close its idle ones", limit)
			command = sqladmin.PsqlCommand("postgres", alter) + " && " + command
		}
		remedy = "shrink that application's pools; to " + action + ", which lose their settings and temporary tables: " + command
	}
	message := fmt.Sprintf("%d of %d connection slots are in use; user %q has %d in database %q, %d of them idle",
		used, slots, user, count, database, idle)
	return api.CodeConnectionsHigh.New(message, remedy), nil
}
