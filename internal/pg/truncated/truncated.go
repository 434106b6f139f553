// Package truncated finds tables whose file has lost its end or all of its contents. PostgreSQL reads such a table without an error,
// and neither checksums nor amcheck notice pages that do not exist.
//
// A finding needs evidence in another file: an index, the visibility map or the free space map. pg_class.relpages alone is none,
// because VACUUM updates it after a truncation and pg_restore imports it. A table without such evidence passes, and so does one that
// has grown to its former size again.
package truncated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/stall"
)

// Table is a table or materialized view that has lost pages.
type Table struct {
	Name     string // with its schema, quoted for SQL; for TOAST data, the table that owns it
	Path     string // of the short file, relative to the data directory
	Pages    int64  // that remain
	Evidence string
}

// String describes the finding.
func (t Table) String() string {
	return fmt.Sprintf("table %s (file %s): %s", t.Name, t.Path, t.Evidence)
}

// relation is a row of relationsSQL.
type relation struct {
	OID         uint32
	Name, Table string // they differ for TOAST data
}

// relationsSQL omits unlogged tables, which recovery empties. Shared catalogs are checked in one database.
const relationsSQL = `SELECT c.oid, c.oid::regclass::text, coalesce(owner.oid, c.oid)::regclass::text
FROM pg_class c JOIN pg_am am ON am.oid = c.relam LEFT JOIN pg_class owner ON owner.reltoastrelid = c.oid
WHERE c.relkind IN ('r', 'm', 't') AND c.relpersistence = 'p' AND c.relispopulated AND am.amname = 'heap'
	AND (NOT c.relisshared OR current_database() = 'postgres')
ORDER BY 3, 2`

// Find checks the tables of one database. conn is a superuser's session with the settings of package pgsession, outside a transaction.
//
// The server may be in use, and may be a standby. Find holds an ACCESS SHARE lock on one table at a time, and skips a table that is
// dropped, renamed or locked exclusively for a second. On a primary it may request a checkpoint to confirm a finding. On a standby it
// finds a table that has lost only a part of its pages only by an index.
//
// If a table cannot be checked, Find returns the first such error together with the findings in the other tables.
func Find(ctx context.Context, conn *pgx.Conn) ([]Table, error) {
	var s Search
	for !s.IsDone() {
		if err := s.Step(ctx, conn); err != nil {
			return nil, err
		}
	}
	return s.Found, s.failure
}

// Search is [Find] in steps, between which the caller may rest or change the session.
type Search struct {
	Except []string // tables to leave out, named as in [Table]
	Found  []Table
	// Skipped counts the relations that were left out, locked, dropped or unreadable.
	Skipped int

	isListed bool
	pending  []relation
	failure  error
}

// IsDone reports whether no step remains.
func (s *Search) IsDone() bool { return s.isListed && len(s.pending) == 0 }

// Step lists the tables, or checks the next one. Only the listing returns an error.
func (s *Search) Step(ctx context.Context, conn *pgx.Conn) error {
	if !s.isListed {
		rows, _ := conn.Query(ctx, relationsSQL)
		relations, err := pgx.CollectRows(rows, pgx.RowToStructByPos[relation]) // also returns the error of Query
		if err != nil {
			return fmt.Errorf("list tables: %w", err)
		}
		s.pending, s.isListed = relations, true
		return nil
	}
	r := s.pending[0]
	s.pending = s.pending[1:]
	if slices.Contains(s.Except, r.Table) {
		s.Skipped++
		return nil
	}
	table, err := r.check(ctx, conn)
	stall.Advance(ctx)
	if err != nil {
		s.Skipped++
	}
	if err != nil && !isConcurrentDDL(err) {
		s.failure = cmp.Or(s.failure, fmt.Errorf("check the length of table %s: %w", r.Table, err))
	}
	if table.Evidence != "" {
		s.Found = append(s.Found, table)
	}
	return nil
}

func isConcurrentDDL(err error) bool {
	const undefinedTable, undefinedSchema, lockNotAvailable = "42P01", "3F000", "55P03"
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code == undefinedTable || pg.Code == undefinedSchema || pg.Code == lockNotAvailable
	}
	return errors.Is(err, pgx.ErrNoRows)
}

// beginSQL leaves the planner only an index scan, and keeps it from evaluating the table's constraints.
const beginSQL = `BEGIN READ ONLY; SET LOCAL lock_timeout = '1s'; SET LOCAL zero_damaged_pages = off;
SET LOCAL enable_indexscan = on; SET LOCAL enable_seqscan = off; SET LOCAL enable_sort = off;
SET LOCAL max_parallel_workers_per_gather = 0; SET LOCAL constraint_exclusion = off`

// check returns a Table without evidence if the relation passes.
func (r relation) check(ctx context.Context, conn *pgx.Conn) (Table, error) {
	tx, err := conn.BeginTx(ctx, pgx.TxOptions{BeginQuery: beginSQL})
	if err != nil {
		return Table{}, err
	}
	defer func() { _ = tx.Rollback(ctx) }()
	// Parsing takes the lock, under which the file can only grow. LOCK TABLE refuses TOAST tables and materialized views.
	if _, err := conn.PgConn().Prepare(ctx, "", "SELECT FROM ONLY "+r.Name, nil); err != nil {
		return Table{}, err
	}
	f, err := r.readFiles(ctx, tx)
	if err != nil {
		return Table{}, err
	}
	evidence, err := r.findEvidence(ctx, tx, f)
	return Table{Name: r.Table, Path: f.Path, Pages: f.Pages, Evidence: evidence}, err
}

func (r relation) findEvidence(ctx context.Context, tx pgx.Tx, f files) (string, error) {
	if evidence := decideEmptied(f); evidence != "" {
		return evidence, nil
	}
	mapExceeds, err := r.mapExceedsFile(ctx, tx, f)
	if err != nil {
		return "", err
	}
	if mapExceeds && !f.Standby {
		// After a truncation by VACUUM, the map on disk keeps its old bits until a checkpoint, which a standby cannot force.
		if _, err := tx.Exec(ctx, "CHECKPOINT"); err != nil {
			return "", err
		}
		if mapExceeds, err = r.mapExceedsFile(ctx, tx, f); err != nil {
			return "", err
		}
		if mapExceeds {
			return "the visibility map lists pages beyond the end of the file", nil
		}
	}
	suspect := mapExceeds || f.Pages < f.EstimatedPages
	if exceeds, err := r.indexExceedsFile(ctx, tx, f, suspect); err != nil || !exceeds {
		return "", err
	}
	return "an index lists rows beyond the end of the file", nil
}

// lacksPage reports whether the file ends before a page. Call it after reading the evidence, because the file may be growing.
func (r relation) lacksPage(ctx context.Context, tx pgx.Tx, page int64) (bool, error) {
	var size int64
	err := tx.QueryRow(ctx, "SELECT pg_relation_size($1::oid)", r.OID).Scan(&size)
	return err == nil && page >= size/pageSize, err
}
