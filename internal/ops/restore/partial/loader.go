package partial

import (
	"context"
	"errors"
	"time"

	"pgha/internal/base/stall"
	"pgha/internal/node"
	"pgha/internal/ops/restore/sidecopy"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/postgres/tablerestore"
)

// Loader loads a table or a database from this node's side instance into the primary.
type Loader struct {
	n      *node.Node
	jobs   *worker.Jobs
	keeper *sidecopy.Keeper
}

// NewLoader returns a node's Loader.
func NewLoader(n *node.Node, jobs *worker.Jobs, keeper *sidecopy.Keeper) *Loader {
	return &Loader{n: n, jobs: jobs, keeper: keeper}
}

// RegisterTasks registers the handlers that load a table and a database.
func (l *Loader) RegisterTasks() {
	databaseTask.Register(l.n, l.loadDatabase)
	tableTask.Register(l.n, l.loadTable)
}

// loadedSQL counts the megabytes that some sessions have read and written. No view shows the progress of every kind of statement.
const loadedSQL = `
SELECT coalesce(sum(counter[1]::int8), 0)::int8 >> 20
  FROM pg_stat_activity, regexp_matches(pg_read_file('/proc/' || pid || '/io', 0, 1000, true), 'char: ([0-9]+)', 'g') counter
 WHERE application_name = $1`

// loadProbeInterval is long, because each probe opens a session.
const loadProbeInterval = 10 * time.Second

// loadProbe sees the primary's work for the restore of a table or a database, such as the creation of an index.
func loadProbe(connect tablerestore.Connect, interval time.Duration) stall.Probe {
	hasChanged := stall.Changes(func(ctx context.Context) (megabytes int64, err error) {
		conn, err := connect(ctx, "postgres")
		if err != nil {
			return 0, err
		}
		err = conn.QueryRow(ctx, loadedSQL, tablerestore.ApplicationName).Scan(&megabytes)
		return megabytes, errors.Join(err, conn.Close(ctx))
	})
	probed := time.Now()
	return func(ctx context.Context) bool {
		if time.Since(probed) < interval {
			return false
		}
		probed = time.Now()
		return hasChanged(ctx)
	}
}
