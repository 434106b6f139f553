// Package workload finds the outages that involve no failed host: lock queues, crashes of PostgreSQL, full connection slots, and
// whatever holds back vacuum.
//
// Invariants:
//
//   - It only reads and reports. The operator decides whether to end a session.
//   - No finding and no event contains a query text.
//   - While all is well, it opens no session and does not read the lock table.
package workload

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/postgres/schemacheck"
)

const (
	sessionInterval = 10 * time.Second
	vacuumInterval  = 20 * time.Second
	checkTimeout    = 10 * time.Second
	// visitTimeout limits a session in an application's database, because DROP DATABASE waits for only 5 s.
	visitTimeout = 2 * time.Second
	// maxFindings applies to each code.
	maxFindings = 3
)

// Feature declares the checks. watcher is nil on a witness.
func Feature(n *node.Node, watcher *postgres.Watcher) ops.Feature {
	s := localServer(n)
	sessions, vacuum := &sessionCheck{server: s}, &vacuumCheck{server: s}
	job := func(name string, every time.Duration, find finder, codes ...api.Code) schedule.Job {
		publish := func(found api.Conditions) {
			for _, code := range codes {
				of := found.With(code)
				n.SetFindings(code, of[:min(len(of), maxFindings)])
			}
		}
		run := func(ctx context.Context) error {
			switch watcher.Latest().Kind {
			case postgres.Gone, postgres.Starting:
				publish(nil)
			case postgres.Primary, postgres.Recovery:
				ctx, cancel := context.WithTimeout(ctx, checkTimeout)
				defer cancel()
				found, err := find(ctx, time.Now())
				if err != nil {
					return err
				}
				publish(found)
			default: // a late probe resolves nothing
			}
			return nil
		}
		return schedule.Job{Name: name, Every: every, Run: run}
	}
	return ops.Feature{DataJobs: []schedule.Job{
		job("check locks and connections", sessionInterval, sessions.find, api.CodeLockQueue, api.CodeConnectionsHigh),
		job("check what holds back vacuum", vacuumInterval, vacuum.find, api.CodeVacuumHeldBack, api.CodeMultiXactMembers),
		crashJob(n, watcher),
		poolerErrorsJob(n),
	}}
}

// finder returns the current findings of a check, the worst first.
type finder func(ctx context.Context, now time.Time) (api.Conditions, error)

// server is the PostgreSQL of one node.
type server struct {
	node  string
	read  func(context.Context, func(*pgx.Conn) error) error
	local pgsession.Local
}

func localServer(n *node.Node) server {
	local := pgsession.Local{
		SocketDir: n.Paths.PostgresSocket(), Port: n.Config.Ports.Postgres, User: patroni.Superuser, Timeout: visitTimeout,
	}
	return server{node: n.Config.Name, read: n.ReadLocalPostgres, local: local}
}

// queryRows runs a query in the shared session.
func queryRows[T any](ctx context.Context, s server, sql string) (found []T, err error) {
	err = s.read(ctx, func(conn *pgx.Conn) (err error) {
		rows, _ := conn.Query(ctx, sql) // CollectRows returns the error
		found, err = pgx.CollectRows(rows, pgx.RowToStructByPos[T])
		return err
	})
	return found, err
}

// queryRow runs a query with one row in the shared session.
func (s server) queryRow(ctx context.Context, sql string, results ...any) error {
	return s.read(ctx, func(conn *pgx.Conn) error { return conn.QueryRow(ctx, sql).Scan(results...) })
}

// visit calls read with a short session in a database.
func (s server) visit(ctx context.Context, database string, read func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, s.local.Timeout)
	defer cancel()
	if err := s.read(ctx, func(conn *pgx.Conn) error { return postgres.CheckLoginQueue(ctx, conn, database) }); err != nil {
		return err
	}
	conn, err := s.local.Open(ctx, database, nil)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	if err := schemacheck.UseUTF8(ctx, conn); err != nil {
		return err
	}
	return read(ctx, conn)
}

// sightings holds the time at which each lasting state was first seen. Unlike PostgreSQL's timestamps, it ignores a step of the clock.
type sightings map[string]time.Time

// carry adds key with its time from the previous run, and returns how long it has been seen.
func (s sightings) carry(previous sightings, key string, now time.Time) time.Duration {
	first, known := previous[key]
	if !known {
		first = now
	}
	s[key] = first
	return now.Sub(first)
}
