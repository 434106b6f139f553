// Package activity reads PostgreSQL's sessions, lock waits and query statistics, and signals sessions.
// Query texts contain application data: callers show them only to root on a data node, never log them, and store them
// only without literals.
package activity

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/jackc/pgx/v5"
)

// Session is a backend together with its parallel workers, or a prepared transaction.
type Session struct {
	PID         int       `json:"pid"`                // 0 for a prepared transaction
	Prepared    string    `json:"prepared,omitempty"` // the prepared transaction's name
	Started     time.Time `json:"started"`            // distinguishes sessions with the same PID
	Type        string    `json:"type"`
	User        string    `json:"user"`
	Database    string    `json:"database"`
	Application string    `json:"application"`
	// Source is the address and port that PostgreSQL sees, and Client the address of the application behind any proxy.
	Source string `json:"-"`
	Client string `json:"client,omitempty"`
	State  string `json:"state"`
	Wait   string `json:"wait,omitempty"`
	// Seconds is the age of the transaction, or else of the state.
	Seconds         float64 `json:"seconds"`
	LockWaitSeconds float64 `json:"lock_wait_seconds,omitempty"`
	Workers         int     `json:"parallel_workers,omitempty"`
	// Internal marks the sessions of pgha, of its programs and of PostgreSQL itself.
	Internal          bool     `json:"internal,omitempty"`
	Query             string   `json:"query"`
	BlockedBy         []int    `json:"blocked_by,omitempty"` // 0 stands for BlockedByPrepared
	BlockedByPrepared []string `json:"blocked_by_prepared,omitempty"`
	HoldsAdvisoryLock bool     `json:"holds_advisory_lock,omitempty"` // never set in a [Sample]

	// Depth is the level in the blocking tree. The parent is the closest earlier session with a lower depth.
	Depth int `json:"depth"`
	// Blocks counts the direct and indirect waiters of a root of the tree. BlocksSeconds is their longest wait.
	Blocks        int     `json:"blocks,omitempty"`
	BlocksSeconds float64 `json:"blocks_seconds,omitempty"`
	Deadlock      bool    `json:"deadlock,omitempty"` // this root waits for one of its waiters
}

// String names the session without its query.
func (s Session) String() string {
	if s.PID == 0 {
		return fmt.Sprintf("prepared transaction %q (%s@%s)", s.Prepared, s.User, s.Database)
	}
	return fmt.Sprintf("session %d (%s@%s, %s)", s.PID, s.User, s.Database, s.State)
}

// WaitsForLock reports whether the session or one of its parallel workers waits for a lock.
func (s Session) WaitsForLock() bool {
	return len(s.BlockedBy) > 0 || strings.HasPrefix(s.Wait, "Lock:")
}

const (
	internalRoles = `('replicator', 'rewinder', 'pgha_monitor', 'pgha_pooler', 'pgha_probe')`

	// Any client can choose an application name, which therefore counts only for the superuser.
	isInternalSQL = `coalesce(usename IN ` + internalRoles + `
                OR usename = 'postgres' AND application_name ~ '^(pgha|Patroni|pgBackRest)( |$)'
                OR datid IS NULL AND backend_type <> 'walsender', false)`

	// pg_blocking_pids reports every prepared transaction as 0. The last array lists the conflicting levels of each lock level.
	preparedBlockersSQL = `
WITH l AS (SELECT *, (locktype, database, relation, page, tuple, virtualxid, transactionid, classid, objid, objsubid)::text AS object,
                  array_position('{AccessShareLock, RowShareLock, RowExclusiveLock, ShareUpdateExclusiveLock, ShareLock,
                                   ShareRowExclusiveLock, ExclusiveLock, AccessExclusiveLock}', mode) AS level
             FROM pg_locks WHERE pid IS NULL OR NOT granted)
SELECT DISTINCT coalesce(a.leader_pid, a.pid), p.gid
  FROM pg_prepared_xacts p JOIN l own ON own.transactionid = p.transaction AND own.granted
  JOIN l held ON held.virtualtransaction = own.virtualtransaction AND held.granted
  JOIN l wanted ON wanted.object = held.object AND NOT wanted.granted JOIN pg_stat_activity a ON a.pid = wanted.pid
 WHERE strpos(('{8,78,5678,45678,34678,345678,2345678,12345678}'::text[])[wanted.level], held.level::text) > 0 ORDER BY 1, 2`
)

// sessionsSQL returns the query for all sessions, with the blockers of the maxWaits longest waits.
// pg_blocking_pids locks the whole lock table, and a queue of n waiters has n²/2 edges, so both are limited.
// A background or parallel worker that has just exited has no backend_type.
func sessionsSQL(maxWaits int) string {
	return `
WITH a AS (SELECT *, CASE WHEN backend_type = 'parallel worker' THEN leader_pid ELSE pid END AS leader FROM pg_stat_activity),
waits AS (SELECT leader, min(waitstart) AS since, row_number() OVER (ORDER BY min(waitstart)) AS rank
            FROM pg_locks JOIN a USING (pid) WHERE NOT granted AND EXISTS (SELECT FROM a WHERE wait_event_type = 'Lock') GROUP BY 1)
SELECT pid, '', backend_start, backend_type, coalesce(usename, '')::text, coalesce(datname, '')::text,
       CASE WHEN application_name = '' AND backend_type LIKE 'logical%worker' THEN 'subscription' ELSE application_name END,
       coalesce(state, backend_type), concat_ws(':', wait_event_type, wait_event),
       greatest(extract(epoch FROM now() - coalesce(xact_start, state_change, backend_start)), 0)::float8,
       greatest(extract(epoch FROM now() - since), 0)::float8, workers,
       ` + isInternalSQL + `,
       coalesce(query, ''), CASE WHEN rank <= ` + strconv.Itoa(maxWaits) + ` THEN (pg_blocking_pids(pid))[1:100] END,
       coalesce(host(client_addr), ''), coalesce(host(client_addr) || ':' || client_port, '')
  FROM a JOIN (SELECT leader, count(*) - 1 AS workers FROM a GROUP BY 1) g USING (leader) LEFT JOIN waits USING (leader)
 WHERE pid = leader AND backend_start IS NOT NULL AND backend_type IS NOT NULL
 UNION ALL
SELECT 0, gid, prepared, 'prepared transaction', coalesce(owner, '')::text, database::text, '', 'prepared', '',
       greatest(extract(epoch FROM now() - prepared), 0)::float8, 0, 0, false, '', NULL, '', '' FROM pg_prepared_xacts`
}

// Sessions returns all sessions in the order of the blocking tree. conn needs the privileges of pg_monitor.
func Sessions(ctx context.Context, conn *pgx.Conn) ([]Session, error) {
	all, err := readSessions(ctx, conn, sessionsSQL(1000))
	if err != nil {
		return nil, err
	}
	for i := range all {
		all[i].Query = CleanQuery(all[i].Query)
	}
	err = addAdvisoryLocks(ctx, conn, all)
	return all, err
}

// readSessions leaves the query texts as the clients sent them.
func readSessions(ctx context.Context, conn *pgx.Conn, sql string) ([]Session, error) {
	rows, _ := conn.Query(ctx, sql) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (s Session, err error) {
		err = row.Scan(&s.PID, &s.Prepared, &s.Started, &s.Type, &s.User, &s.Database, &s.Application, &s.State, &s.Wait,
			&s.Seconds, &s.LockWaitSeconds, &s.Workers, &s.Internal, &s.Query, &s.BlockedBy, &s.Client, &s.Source)
		s.User, s.Database = printable(s.User), printable(s.Database)
		slices.Sort(s.BlockedBy)
		s.BlockedBy = slices.Compact(s.BlockedBy) // parallel workers repeat their leader
		return s, err
	})
	if err == nil && slices.ContainsFunc(all, func(s Session) bool { return slices.Contains(s.BlockedBy, 0) }) {
		err = addPreparedBlockers(ctx, conn, all)
	}
	if err != nil {
		return nil, fmt.Errorf("read PostgreSQL's sessions: %w", err)
	}
	return arrange(all), nil
}

func addPreparedBlockers(ctx context.Context, conn *pgx.Conn, all []Session) error {
	var pid int
	var name string
	names := map[int][]string{}
	rows, _ := conn.Query(ctx, preparedBlockersSQL) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&pid, &name}, func() error {
		names[pid] = append(names[pid], name)
		return nil
	})
	for i := range all {
		all[i].BlockedByPrepared = names[all[i].PID]
	}
	return err
}

const maxQueryBytes = 4096

// password matches from a password in a utility statement or connection string to the end, because the text may be truncated.
var password = regexp.MustCompile(`(?i)(\bpassword)(?: ?(?:e?'|u&'|\$\D|/\*|--)| ?= ?[^$ ]).*|(://[^ :/@]*:)[^ @/]*@.*`)

// CleanQuery returns one line of limited length, without passwords. SQL cannot do this: a query has the encoding of its own database.
func CleanQuery(text string) string {
	text = strings.Join(strings.Fields(printable(text[:min(len(text), maxQueryBytes)])), " ")
	return password.ReplaceAllString(text, "$1$2 [redacted]")
}

// printable replaces invalid UTF-8 and the characters that control a terminal or the direction of text.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			return ' '
		}
		return r
	}, text)
}
