package collation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/pgsession"
)

// leftoverIndexSQL matches indexes left by an interrupted REINDEX CONCURRENTLY. PostgreSQL updates them but never reads them.
const leftoverIndexSQL = `(NOT i.indisvalid AND c.relname ~ '_cc(new|old)\d*$')`

// lockKey is the advisory lock held while rebuilding a database's indexes.
const lockKey = 0x70676861_636f6c6c

const progressInterval = 2 * time.Second

// DialFunc connects to a database on the primary.
type DialFunc func(ctx context.Context) (*pgx.Conn, error)

// open connects and overrides database and role settings that would interfere.
func (dial DialFunc) open(ctx context.Context) (*pgx.Conn, error) {
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	if err := Prepare(ctx, conn); err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return nil, err
	}
	return conn, nil
}

// Prepare sets up a session for this package. It disables timeouts and constraint exclusion, which could rely on an invalid sort order.
func Prepare(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, `SELECT set_config(name, value, false) FROM (VALUES
  ('search_path', 'pg_catalog'), ('lc_messages', 'C'), ('statement_timeout', '0'), ('lock_timeout', '0'), ('idle_session_timeout', '0'),
  ('default_transaction_read_only', 'off'), ('constraint_exclusion', 'off'), ('client_connection_check_interval', '5s')) v(name, value)`)
	if err != nil {
		return fmt.Errorf("prepare a session: %w", err)
	}
	return nil
}

// disableIndexScansSQL makes queries read the tables, because an index that was built under another sort order may miss rows.
const disableIndexScansSQL = "SET enable_indexscan = off; SET enable_indexonlyscan = off; SET enable_bitmapscan = off"

// Reindexer rebuilds the indexes of a database.
type Reindexer struct {
	Dial DialFunc
	// Skip reports whether an earlier run has already rebuilt an index.
	Skip func(Index) bool
	// OnDone is called for each finished index, with its new OID. OnProgress is called periodically during a rebuild.
	OnDone     func(Index)
	OnProgress func(i Index, fraction float64, blocker string)
}

// Violation describes rows that prevent an index rebuild or that violate a constraint.
type Violation struct {
	Description string // includes the rows' key
	RowsSQL     string // a query that shows the rows
	// collationOIDs are the collations that must not be refreshed.
	collationOIDs []uint32
}

// ErrBusy means that another session is rebuilding the same indexes.
var ErrBusy = errors.New("another session is already rebuilding the indexes")

// Run rebuilds d's indexes in sequence and then checks its constraints. If conflicting rows prevent a rebuild, it records a
// violation and continues.
func (r Reindexer) Run(ctx context.Context, d Database) (violations []Violation, err error) {
	conn, err := r.Dial.open(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var locked bool
	if err := conn.QueryRow(ctx, "SELECT pg_try_advisory_lock($1)", int64(lockKey)).Scan(&locked); err != nil {
		return nil, fmt.Errorf("take the reindex lock in database %s: %w", d.Name, err)
	}
	if !locked {
		return nil, ErrBusy
	}
	if err := dropLeftovers(ctx, conn); err != nil {
		return nil, err
	}
	for _, i := range d.Indexes {
		if r.Skip(i) {
			r.OnDone(i)
			continue
		}
		found, err := r.rebuildIndex(ctx, conn, &i)
		if err != nil {
			return violations, err
		}
		if found != nil {
			violations = append(violations, *found)
		} else if i.OID != 0 {
			r.OnDone(i)
		}
	}
	if err := dropLeftovers(ctx, conn); err != nil {
		return violations, err
	}
	broken, err := d.checkConstraints(ctx, conn)
	return append(violations, broken...), err
}

// RebuildIndex rebuilds one index concurrently, for another reason than its collation. name is qualified and quoted. onWait
// periodically receives the session that blocks the rebuild, or "".
func RebuildIndex(ctx context.Context, dial DialFunc, name string, onWait func(blocker string)) (*Violation, error) {
	conn, err := dial.open(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	i := Index{Name: name}
	const lookUp = "SELECT indexrelid, indrelid::regclass::text FROM pg_index WHERE indexrelid = $1::text::regclass"
	if err := conn.QueryRow(ctx, lookUp, name).Scan(&i.OID, &i.Table); err != nil {
		return nil, fmt.Errorf("look up index %s: %w", name, err)
	}
	r := Reindexer{Dial: dial, OnProgress: func(_ Index, _ float64, blocker string) { onWait(blocker) }}
	violation, err := r.rebuildIndex(ctx, conn, &i)
	if err != nil {
		return nil, err
	}
	return violation, dropLeftovers(ctx, conn)
}

// dropLeftovers drops the indexes left by an interrupted REINDEX, unless another session has them locked.
func dropLeftovers(ctx context.Context, conn *pgx.Conn) error {
	rows, err := conn.Query(ctx, `SELECT format('%I.%I', n.nspname, c.relname) FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE `+leftoverIndexSQL+` AND n.nspname <> 'pg_toast' AND NOT EXISTS (SELECT FROM pg_locks WHERE relation = c.oid AND pid <> pg_backend_pid())`)
	var names []string
	if err == nil {
		names, err = pgx.CollectRows(rows, pgx.RowTo[string])
	}
	for _, name := range names {
		if err == nil {
			_, err = conn.Exec(ctx, "DROP INDEX CONCURRENTLY IF EXISTS "+name)
		}
	}
	if err != nil {
		return fmt.Errorf("drop indexes left by an interrupted REINDEX: %w", err)
	}
	return nil
}

// rebuildIndex rebuilds one index and sets i.OID to the new OID, or to 0 if the index no longer exists.
func (r Reindexer) rebuildIndex(ctx context.Context, conn *pgx.Conn, i *Index) (*Violation, error) {
	stop := r.watchProgress(ctx, conn.PgConn().PID(), *i)
	command := "REINDEX INDEX CONCURRENTLY "
	if i.BlocksWrites {
		command = "REINDEX INDEX "
	}
	err := pgsession.ExecInDialect(ctx, conn, command+i.Name)
	stop()
	var pgErr *pgconn.PgError
	switch {
	case err == nil:
	case !errors.As(err, &pgErr):
		return nil, fmt.Errorf("rebuild index %s: %w", i.Name, err)
	case pgErr.Code == "42P01" || pgErr.Code == "42704" || pgErr.Code == "3F000": // it was dropped meanwhile
		i.OID = 0
		return nil, nil
	case pgErr.Code == "23505" || pgErr.Code == "23P01":
		return findDuplicates(ctx, conn, *i, pgErr)
	default:
		return nil, fmt.Errorf("rebuild index %s: %w", i.Name, err)
	}
	if err := conn.QueryRow(ctx, "SELECT coalesce(to_regclass($1)::oid, 0)", i.Name).Scan(&i.OID); err != nil {
		return nil, fmt.Errorf("look up index %s: %w", i.Name, err)
	}
	return nil, nil
}

// watchProgress reports the progress of a rebuild until stop is called.
func (r Reindexer) watchProgress(ctx context.Context, pid uint32, i Index) (stop func()) {
	r.OnProgress(i, 0, "")
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		var conn *pgx.Conn
		defer func() {
			if conn != nil {
				_ = conn.Close(context.WithoutCancel(ctx))
			}
		}()
		tick := time.NewTicker(progressInterval)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			var err error
			if conn == nil { // most rebuilds finish before the first tick
				if conn, err = r.Dial.open(ctx); err != nil {
					return // the rebuild continues anyway
				}
			}
			if fraction, blocker, err := queryProgress(ctx, conn, pid); err == nil {
				r.OnProgress(i, fraction, blocker)
			}
		}
	}()
	return func() { cancel(); <-done }
}

// queryProgress returns the completed fraction of a rebuild and the session that blocks it.
func queryProgress(ctx context.Context, conn *pgx.Conn, pid uint32) (fraction float64, blocker string, err error) {
	var phase string
	var blocks, tuples float64
	err = conn.QueryRow(ctx, `SELECT phase, coalesce(blocks_done::float / nullif(blocks_total, 0), 0), coalesce(tuples_done::float / nullif(tuples_total, 0), 0),
  coalesce((SELECT format('%s of %s in database %s, open since %s', application_name, usename, datname, to_char(xact_start, 'HH24:MI:SS')) FROM pg_stat_activity a WHERE a.pid = nullif(p.current_locker_pid, 0)), '')
FROM pg_stat_progress_create_index p WHERE pid = $1`, pid).Scan(&phase, &blocks, &tuples, &blocker)
	return fractionDone(phase, blocks, tuples), blocker, err
}

// fractionDone estimates a rebuild's overall progress from its phase and the completed fractions of that phase's blocks and tuples.
func fractionDone(phase string, blocks, tuples float64) float64 {
	for _, p := range []struct {
		prefix             string
		from, to, fraction float64
	}{
		{"building index: scanning table", 0, 0.35, blocks},
		{"building index: sorting", 0.35, 0.45, 0},
		{"building index: loading", 0.45, 0.65, tuples},
		{"building index", 0, 0.65, max(blocks, tuples)}, // other index types
		{"waiting for writers before validation", 0.65, 0.65, 0},
		{"index validation: scanning index", 0.65, 0.75, blocks},
		{"index validation: sorting", 0.75, 0.8, 0},
		{"index validation: scanning table", 0.8, 1, blocks},
		{"waiting for old snapshots", 1, 1, 0},
		{"waiting for readers", 1, 1, 0},
	} {
		if strings.HasPrefix(phase, p.prefix) {
			return p.from + (p.to-p.from)*min(p.fraction, 1)
		}
	}
	return 0
}

// Refresh records the host's collation versions where that hides no problem: a collation must have no violation and, if it is
// suspect, its indexes must have been rebuilt. It returns the number refreshed and the collations skipped.
func Refresh(
	ctx context.Context, dial DialFunc, d Database, rebuilt bool, violations []Violation,
) (refreshed int, skipped []Order, err error) {
	conn, err := dial.open(ctx)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	for _, o := range d.Mismatches {
		if !canRefresh(o, rebuilt, violations) {
			skipped = append(skipped, o)
			continue
		}
		sql := "ALTER COLLATION " + o.Name + " REFRESH VERSION"
		if o.Name == "" {
			sql = "ALTER DATABASE " + pgx.Identifier{d.Name}.Sanitize() + " REFRESH COLLATION VERSION"
		}
		if _, err := conn.Exec(ctx, sql); err != nil {
			return refreshed, skipped, fmt.Errorf("refresh collation versions in database %s: %w", d.Name, err)
		}
		refreshed++
	}
	return refreshed, skipped, nil
}

// canRefresh reports whether the data using a collation is known to be in the host's sort order.
func canRefresh(o Order, rebuilt bool, violations []Violation) bool {
	if slices.ContainsFunc(violations, func(f Violation) bool { return slices.Contains(f.collationOIDs, o.oid) }) {
		return false
	}
	return rebuilt || !o.Doubtful()
}
