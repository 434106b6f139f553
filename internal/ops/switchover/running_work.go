package switchover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/node"
)

const (
	// longTransaction is the age from which a transaction is unlikely to end within the drain.
	longTransaction = time.Minute
	workTimeout     = 3 * time.Second
	maxListedWork   = 10
)

// runningWorkSQL omits the sessions of pgha, whose jobs resume by themselves. A dump is idle while its output is slow.
const runningWorkSQL = `
SELECT CASE WHEN command IS NOT NULL THEN 'index build' WHEN dump THEN 'dump' WHEN restore THEN 'restore' ELSE 'transaction' END,
       pid, coalesce(usename, '')::text, coalesce(a.datname, '')::text, greatest(extract(epoch FROM now() - xact_start), 0)::int8,
       coalesce(command LIKE '%CONCURRENTLY', false),
       command IS NULL AND NOT dump AND (wait_event_type = 'Lock' OR state <> 'active' AND now() - state_change >= $1) IS TRUE
  FROM pg_stat_activity a LEFT JOIN pg_stat_progress_create_index USING (pid),
       LATERAL (SELECT application_name ~ '^pg_dump(all)?( |$)', application_name ~ '^pg_restore( |$)') k (dump, restore)
 WHERE backend_type IN ('client backend', 'pg_cron') AND xact_start IS NOT NULL
   AND NOT (usename = 'postgres' AND application_name ~ '^(pgha|Patroni|pgBackRest)( |$)')
   AND (command IS NOT NULL OR dump OR restore OR now() - xact_start >= $1)
 ORDER BY command IS NULL, NOT dump, xact_start`

// Work is an index build, a dump, a restore or a long transaction, which a stop of PostgreSQL would end. It omits the query, which
// may contain secrets.
type Work struct {
	Kind           string
	PID            int
	User, Database string
	Seconds        int64
	Concurrent     bool   // an interruption leaves an invalid index
	Stalled        bool   // a transaction that is idle or blocked, so that waiting for it gains nothing
	Node           string `db:"-"`
}

// String names the work and its session.
func (w Work) String() string {
	return api.Printable(fmt.Sprintf("the %s of %s in database %s on %s (session %d, running for %s)",
		w.Kind, w.User, w.Database, w.Node, w.PID, time.Duration(w.Seconds)*time.Second))
}

// RunningWork returns the work on the named data nodes, and those of them that did not answer. A server that hangs must not
// prevent its own restart.
func RunningWork(ctx context.Context, n *node.Node, names ...string) (work []Work, silent []string) {
	found, errs := make([][]Work, len(names)), make([]error, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() { found[i], errs[i] = fetchWork(ctx, n, name) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			n.Log.Debug("cannot list the running work", "node", names[i], "err", err)
			silent = append(silent, names[i])
		}
	}
	return slices.Concat(found...), silent
}

func fetchWork(ctx context.Context, n *node.Node, name string) ([]Work, error) {
	ctx, cancel := context.WithTimeout(ctx, n.TimeoutFor(name, workTimeout))
	defer cancel()
	m, err := n.Member(name)
	if err != nil {
		return nil, err
	}
	conn, err := n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	return readWork(ctx, conn, name, longTransaction)
}

func readWork(ctx context.Context, conn *pgx.Conn, name string, long time.Duration) ([]Work, error) {
	rows, _ := conn.Query(ctx, runningWorkSQL, long) // CollectRows returns the error
	work, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Work])
	for i := range work {
		work[i].Node = name
	}
	return work, err
}

// DescribeEndedWork returns a plan's sentences about the [RunningWork]. They belong in its steps: a warning or an effect on clients
// makes some commands ask for confirmation.
func DescribeEndedWork(ctx context.Context, n *node.Node, names ...string) []string {
	work, silent := RunningWork(ctx, n, names...)
	steps := describeWork(work)
	if len(silent) > 0 {
		steps = append(steps, "The running work on "+api.AndList(silent)+" is unknown: PostgreSQL did not answer.")
	}
	return steps
}

func describeWork(work []Work) (steps []string) {
	for i, w := range work {
		switch {
		case i == maxListedWork:
			return append(steps, fmt.Sprintf("This ends the work of %d more sessions: see pgha top.", len(work)-i))
		case w.Concurrent:
			steps = append(steps, fmt.Sprintf("This ends %s, and leaves an invalid index.", w))
		default:
			steps = append(steps, fmt.Sprintf("This ends %s.", w))
		}
	}
	return steps
}
