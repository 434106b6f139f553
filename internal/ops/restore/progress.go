package restore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/procstat"
	"pgha/internal/base/stall"
	"pgha/internal/pg/pgprogress"
	"pgha/internal/pg/postgres/tablerestore"
)

// stallLimit ends a step that makes no progress. A listing of millions of WAL files can be silent for minutes.
const stallLimit = time.Hour

// whileWorking calls wait, and ends it when the server's recovery or shutdown stalls.
func (s *scratchServer) whileWorking(ctx context.Context, wait func(context.Context) error) error {
	return stall.Run(ctx, stallLimit, func(ctx context.Context) error {
		defer stall.Watch(ctx, pgprogress.Probe(s.dataDir()))()
		return wait(ctx)
	})
}

// sessionsProbe sees the work of a scratch server's sessions. Their clients, such as pg_amcheck, only wait.
func sessionsProbe(postmasterPID int) stall.Probe {
	var meter procstat.Meter
	return func(context.Context) bool {
		children, _ := procstat.Children(postmasterPID) // it may have exited
		sessions := slices.DeleteFunc(children, func(pid int) bool { return !strings.Contains(procstat.Title(pid), " [local]") })
		return meter.Sample(sessions).Advanced
	}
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
