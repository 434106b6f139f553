package postgres

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/pgsession"
)

const (
	// visitTimeout bounds the session in one database. DROP DATABASE and CREATE DATABASE wait only 5 s for other sessions to exit.
	visitTimeout = 2 * time.Second
	// visitRestFactor limits a check of one database to a twentieth of the time.
	visitRestFactor = 20
	// visitRetryDelay is the least delay after a failure. A starting server fails at once.
	visitRetryDelay = 10 * time.Second
	// maxFindingAge is the age from which an unchanged database is visited again, one in a pass. Some changes move no counter,
	// such as nextval or damage to a file.
	maxFindingAge = 10 * time.Minute
)

// databaseVersionsSQL gives each database a text that changes with its rows, also those of the catalogs, and with its set of files.
// Replay moves no counters, so on a replica any commit ($1) may have changed any database.
const databaseVersionsSQL = `
SELECT oid, datname::text, concat_ws(' ', xmin, (pg_stat_file('base/' || oid, true)).change,
       CASE WHEN pg_is_in_recovery() OR NOT current_setting('track_counts')::bool THEN $1::text
            ELSE concat_ws(' ', pg_stat_get_db_tuples_inserted(oid), pg_stat_get_db_tuples_updated(oid),
                           pg_stat_get_db_tuples_deleted(oid), pg_stat_get_db_stat_reset_time(oid)) END)
  FROM pg_database WHERE ` + pgsession.Connectable + ` ORDER BY datname`

// Check is a question that an [Inspector] asks in each database.
type Check struct {
	// Read returns the answer. It gets a superuser's read-only session, which lasts 2 s for all checks together.
	// It must not lock the application's tables, as pg_relation_size does, or it would delay DDL.
	Read func(context.Context, *pgx.Conn) (any, error)
	// PrimaryOnly is for a check of statistics, which a replica lacks, or of facts that only one node should report.
	PrimaryOnly bool
	// Rest is the least time between two reads of one database.
	Rest time.Duration
}

// Finding is what one check knows about one database.
type Finding struct {
	Value    any // of the last read that succeeded, or nil
	Failures int // since that read

	version   string // of the database before that read
	readAt    time.Time
	notBefore time.Time
}

// InspectedDatabase is a database that accepts connections.
type InspectedDatabase struct {
	OID      uint32
	Name     string
	Refusal  string // the server's error, if the database cannot be opened for a lasting reason
	Findings map[*Check]Finding

	version     string
	visitedAt   time.Time
	loginFailed bool
}

// Inspection is the result of a pass. It is valid until the next one.
type Inspection struct {
	Revision  Revision
	Databases []*InspectedDatabase // by name, including those that the pass has skipped
	Visits    int                  // the number of sessions that the pass has opened
}

// SharedSession calls read with an open superuser's session, as [pgsession.Kept.Use] does.
type SharedSession func(ctx context.Context, read func(*pgx.Conn) error) error

// Inspector runs checks in the databases that have changed. All checks of a database share one short session, which loads none of
// its libraries. An Inspector is not safe for concurrent use.
type Inspector struct {
	server pgsession.Local
	shared SharedSession
	checks []*Check
	now    func() time.Time

	last                  Inspection
	firstVisits, revisits visitBudget
}

// NewInspector returns an Inspector that runs the checks in this order. It does not connect yet.
func NewInspector(server pgsession.Local, shared SharedSession, checks ...*Check) *Inspector {
	server.Timeout = visitTimeout
	return &Inspector{server: server, shared: shared, checks: checks, now: time.Now,
		firstVisits: newFirstVisitBudget(), revisits: newRevisitBudget()}
}

// Inspect runs one pass. It visits new databases first, and then those that have waited longest, as far as the budgets allow.
func (i *Inspector) Inspect(ctx context.Context) (Inspection, error) {
	if err := i.shared(ctx, func(conn *pgx.Conn) error { return i.listDatabases(ctx, conn) }); err != nil {
		return Inspection{}, err
	}
	i.firstVisits.refill(i.now())
	i.revisits.refill(i.now())
	queue := slices.Clone(i.last.Databases)
	slices.SortStableFunc(queue, func(a, b *InspectedDatabase) int { return a.visitedAt.Compare(b.visitedAt) })
	refreshed := false
	for _, d := range queue {
		budget := &i.revisits
		if d.visitedAt.IsZero() {
			budget = &i.firstVisits
		}
		checks, changed := i.dueChecks(d)
		if len(checks) == 0 || budget.left <= 0 || !changed && refreshed {
			continue
		}
		refreshed = refreshed || !changed
		d.visitedAt = i.now()
		i.visit(ctx, d, checks)
		budget.spend(i.now().Sub(d.visitedAt))
		i.last.Visits++
		if ctx.Err() != nil {
			return Inspection{}, ctx.Err()
		}
	}
	return i.last, nil
}

// listDatabases begins a pass with the current databases and their versions.
func (i *Inspector) listDatabases(ctx context.Context, conn *pgx.Conn) error {
	revision, err := ReadRevision(ctx, conn)
	if err != nil {
		return err
	}
	known := map[uint32]*InspectedDatabase{}
	for _, d := range i.last.Databases {
		if d.Refusal == "" || revision.Started == i.last.Revision.Started { // a restart is the remedy for most refusals
			known[d.OID] = d
		}
	}
	next := Inspection{Revision: revision}
	var oid uint32
	var name, version string
	rows, _ := conn.Query(ctx, databaseVersionsSQL, revision.Commits) // ForEachRow returns the error
	_, err = pgx.ForEachRow(rows, []any{&oid, &name, &version}, func() error {
		d := known[oid]
		if d == nil {
			d = &InspectedDatabase{OID: oid, Findings: map[*Check]Finding{}}
		}
		d.Name = name
		d.version = revision.Started + " " + version // a restart can bring other data or other collations
		maps.DeleteFunc(d.Findings, func(c *Check, _ Finding) bool { return c.PrimaryOnly && revision.Recovery })
		next.Databases = append(next.Databases, d)
		return nil
	})
	if err != nil {
		return fmt.Errorf("list databases: %w", err)
	}
	i.last = next
	return nil
}

// dueChecks returns the checks that should read d now. changed is false if their findings are only old.
func (i *Inspector) dueChecks(d *InspectedDatabase) (due []*Check, changed bool) {
	now := i.now()
	for _, c := range i.checks {
		f := d.Findings[c]
		switch {
		case c.PrimaryOnly && i.last.Revision.Recovery, now.Before(f.notBefore):
		case f.version != d.version || f.Failures > 0:
			due = append(due, c)
			changed = true
		case now.Sub(f.readAt) >= maxFindingAge:
			due = append(due, c)
		}
	}
	return due, changed
}

// visit runs checks in one session. A check that fails keeps its last value: the database may be busy, or being dropped.
func (i *Inspector) visit(ctx context.Context, d *InspectedDatabase, checks []*Check) {
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	conn, err := i.open(ctx, d)
	if pg, refused := errors.AsType[*pgconn.PgError](err); refused && isPersistentError(pg.Code) {
		d.Refusal = pg.Message
		clear(d.Findings)
		return
	}
	if err != nil {
		for _, c := range checks {
			d.record(c, nil, err, i.now())
		}
		return
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	d.Refusal = ""
	for _, c := range checks {
		if conn.IsClosed() { // the remaining checks run in the next pass, while the slow one rests
			return
		}
		value, err := c.Read(ctx, conn)
		d.record(c, value, err, i.now())
	}
}

// open adds no second login to those that wait for a lock.
func (i *Inspector) open(ctx context.Context, d *InspectedDatabase) (*pgx.Conn, error) {
	if d.loginFailed {
		err := i.shared(ctx, func(conn *pgx.Conn) error { return CheckLoginQueue(ctx, conn, d.Name) })
		if errors.Is(err, ErrLoginsBlocked) {
			return nil, err
		}
	}
	conn, err := i.server.Open(ctx, d.Name, map[string]string{
		"default_transaction_read_only": "on",
		"idle_session_timeout":          strconv.FormatInt(visitTimeout.Milliseconds(), 10), // in case this process is suspended
	})
	d.loginFailed = err != nil
	return conn, err
}

func (d *InspectedDatabase) record(c *Check, value any, err error, now time.Time) {
	f := Finding{Value: value, version: d.version, readAt: now}
	rest := max(c.Rest, visitRestFactor*now.Sub(d.visitedAt))
	if err != nil {
		f = d.Findings[c]
		f.Failures++
		rest += visitRetryDelay
	}
	f.notBefore = now.Add(rest)
	d.Findings[c] = f
}

// isPersistentError reports whether an SQLSTATE indicates a problem with the database itself. Transient errors are a full,
// starting or stopping server, a recovery conflict and a timeout.
func isPersistentError(code string) bool {
	return !slices.ContainsFunc([]string{"08", "3D", "40", "53", "55", "57"},
		func(class string) bool { return strings.HasPrefix(code, class) })
}
