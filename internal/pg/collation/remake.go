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

// leftover are indexes that a cut REINDEX CONCURRENTLY has left. PostgreSQL writes to them,
// and never reads them.
const leftover = `(NOT i.indisvalid AND c.relname ~ '_cc(new|old)\d*$')`

// lockKey is the advisory lock of whoever makes a database's indexes anew.
const lockKey = 0x70676861_636f6c6c

// pollEvery is the pause between two looks at how far an index is.
const pollEvery = 2 * time.Second

// Session connects to a database of the primary.
type Session func(ctx context.Context) (*pgx.Conn, error)

// open connects so that nothing which is set for the database or the role gets in the way.
func (dial Session) open(ctx context.Context) (*pgx.Conn, error) {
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

// Prepare has a session read tables and not indexes, whose order may be wrong, and wait for
// as long as it takes.
func Prepare(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, `SELECT set_config(name, value, false) FROM (VALUES
  ('search_path', 'pg_catalog'), ('lc_messages', 'C'), ('statement_timeout', '0'), ('lock_timeout', '0'), ('idle_session_timeout', '0'),
  ('default_transaction_read_only', 'off'), ('constraint_exclusion', 'off'), ('client_connection_check_interval', '5s')) v(name, value)`)
	if err != nil {
		return fmt.Errorf("prepare a session: %w", err)
	}
	return nil
}

// throughTables has a session find rows without indexes.
const throughTables = "SET enable_indexscan = off; SET enable_indexonlyscan = off; SET enable_bitmapscan = off"

// Remaking makes the indexes of a database anew.
type Remaking struct {
	Dial Session
	// Skip says of an index that it has been made anew already, by an earlier run.
	Skip func(Index) bool
	// Made is told of each that is done, as it is called from then on. Doing is told
	// time and again of the one that is being made.
	Made  func(Index)
	Doing func(i Index, share float64, waits string)
}

// Fault is why an index cannot be made anew, or which rows no index mends.
type Fault struct {
	What string // what is wrong, with the rows' key
	Mend string // SQL that shows the rows
	// Orders are those that must not be refreshed.
	orders []uint32
}

// ErrBusy says that somebody else makes the same indexes anew.
var ErrBusy = errors.New("its indexes are being made again already")

// Run makes all indexes of d anew, one after the other, and then looks at the rules. It
// goes on after one that cannot be made, and returns why.
func (m Remaking) Run(ctx context.Context, d Database) (faults []Fault, err error) {
	conn, err := m.Dial.open(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var free bool
	if err := conn.QueryRow(ctx, "SELECT pg_try_advisory_lock($1)", int64(lockKey)).Scan(&free); err != nil {
		return nil, fmt.Errorf("reserve the indexes of database %s: %w", d.Name, err)
	}
	if !free {
		return nil, ErrBusy
	}
	if err := dropLeftovers(ctx, conn); err != nil {
		return nil, err
	}
	for _, i := range d.Indexes {
		if m.Skip(i) {
			m.Made(i)
			continue
		}
		found, err := m.remake(ctx, conn, &i)
		if err != nil {
			return faults, err
		}
		if found != nil {
			faults = append(faults, *found)
		} else if i.OID != 0 {
			m.Made(i)
		}
	}
	if err := dropLeftovers(ctx, conn); err != nil {
		return faults, err
	}
	broken, err := d.breaches(ctx, conn)
	return append(faults, broken...), err
}

// dropLeftovers removes what a cut REINDEX has left, unless somebody is still at it.
func dropLeftovers(ctx context.Context, conn *pgx.Conn) error {
	rows, err := conn.Query(ctx, `SELECT format('%I.%I', n.nspname, c.relname) FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE `+leftover+` AND n.nspname <> 'pg_toast' AND NOT EXISTS (SELECT FROM pg_locks WHERE relation = c.oid AND pid <> pg_backend_pid())`)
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
		return fmt.Errorf("drop what a cut REINDEX has left: %w", err)
	}
	return nil
}

// remake makes one index anew. i becomes the new one, and has no OID if there is none any
// more.
func (m Remaking) remake(ctx context.Context, conn *pgx.Conn, i *Index) (*Fault, error) {
	stop := m.watch(ctx, conn.PgConn().PID(), *i)
	how := "REINDEX INDEX CONCURRENTLY "
	if i.Locks {
		how = "REINDEX INDEX "
	}
	err := pgsession.ExecInDialect(ctx, conn, how+i.Name)
	stop()
	var refused *pgconn.PgError
	switch {
	case err == nil:
	case !errors.As(err, &refused):
		return nil, fmt.Errorf("make the index %s again: %w", i.Name, err)
	case refused.Code == "42P01" || refused.Code == "42704" || refused.Code == "3F000": // it was dropped meanwhile
		i.OID = 0
		return nil, nil
	case refused.Code == "23505" || refused.Code == "23P01":
		return duplicates(ctx, conn, *i, refused)
	default:
		return nil, fmt.Errorf("make the index %s again: %w", i.Name, err)
	}
	if err := conn.QueryRow(ctx, "SELECT coalesce(to_regclass($1)::oid, 0)", i.Name).Scan(&i.OID); err != nil {
		return nil, fmt.Errorf("look for the index %s: %w", i.Name, err)
	}
	return nil, nil
}

// watch tells how far an index is, until the function that it returns was called.
func (m Remaking) watch(ctx context.Context, pid uint32, i Index) (stop func()) {
	m.Doing(i, 0, "")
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
		tick := time.NewTicker(pollEvery)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			var err error
			if conn == nil { // most indexes are made before
				if conn, err = m.Dial.open(ctx); err != nil {
					return // it is made all the same
				}
			}
			if share, waits, err := progress(ctx, conn, pid); err == nil {
				m.Doing(i, share, waits)
			}
		}
	}()
	return func() { cancel(); <-done }
}

// progress says how much of an index is made, and for whom that waits.
func progress(ctx context.Context, conn *pgx.Conn, pid uint32) (share float64, waits string, err error) {
	var phase string
	var blocks, tuples float64
	err = conn.QueryRow(ctx, `SELECT phase, coalesce(blocks_done::float / nullif(blocks_total, 0), 0), coalesce(tuples_done::float / nullif(tuples_total, 0), 0),
  coalesce((SELECT format('%s of %s in database %s, open since %s', application_name, usename, datname, to_char(xact_start, 'HH24:MI:SS')) FROM pg_stat_activity a WHERE a.pid = nullif(p.current_locker_pid, 0)), '')
FROM pg_stat_progress_create_index p WHERE pid = $1`, pid).Scan(&phase, &blocks, &tuples, &waits)
	return shareOf(phase, blocks, tuples), waits, err
}

// shareOf is how much of the work on an index is done in a phase of which some blocks and
// tuples are.
func shareOf(phase string, blocks, tuples float64) float64 {
	for _, p := range []struct {
		begins          string
		from, to, share float64
	}{
		{"building index: scanning table", 0, 0.35, blocks},
		{"building index: sorting", 0.35, 0.45, 0},
		{"building index: loading", 0.45, 0.65, tuples},
		{"building index", 0, 0.65, max(blocks, tuples)}, // of other kinds
		{"waiting for writers before validation", 0.65, 0.65, 0},
		{"index validation: scanning index", 0.65, 0.75, blocks},
		{"index validation: sorting", 0.75, 0.8, 0},
		{"index validation: scanning table", 0.8, 1, blocks},
		{"waiting for old snapshots", 1, 1, 0},
		{"waiting for readers", 1, 1, 0},
	} {
		if strings.HasPrefix(phase, p.begins) {
			return p.from + (p.to-p.from)*min(p.share, 1)
		}
	}
	return 0
}

// Refresh puts the host's versions on record where that hides nothing: of these faults no
// order may have one, and all doubtful ones must have been made anew, if there are any. It
// returns how many there are, and those that stay as they are.
func Refresh(ctx context.Context, dial Session, d Database, remade bool, faults []Fault) (refreshed int, left []Order, err error) {
	conn, err := dial.open(ctx)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	for _, o := range d.Orders {
		if !mayRefresh(o, remade, faults) {
			left = append(left, o)
			continue
		}
		sql := "ALTER COLLATION " + o.Name + " REFRESH VERSION"
		if o.Name == "" {
			sql = "ALTER DATABASE " + pgx.Identifier{d.Name}.Sanitize() + " REFRESH COLLATION VERSION"
		}
		if _, err := conn.Exec(ctx, sql); err != nil {
			return refreshed, left, fmt.Errorf("put on record by which version database %s is sorted: %w", d.Name, err)
		}
		refreshed++
	}
	return refreshed, left, nil
}

// mayRefresh says whether text in an order is known to be sorted as the host does it.
func mayRefresh(o Order, remade bool, faults []Fault) bool {
	if slices.ContainsFunc(faults, func(f Fault) bool { return slices.Contains(f.orders, o.oid) }) {
		return false
	}
	return remade || !o.Doubtful()
}
