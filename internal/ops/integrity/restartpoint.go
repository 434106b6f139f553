package integrity

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/patroni"
)

// recentDatabasesSQL describes the databases that were created or changed by a transaction that had not ended at the last restartpoint.
const recentDatabasesSQL = `SELECT coalesce(string_agg(oid || ':' || xmin, ' ' ORDER BY oid), '')
	FROM pg_database, pg_control_checkpoint() WHERE age(xmin) <= age(oldest_active_xid)`

const databasesInterval = 5 * time.Second

// restartpointJob keeps a replica from replaying the copy of a database twice: see pgdata.CopySearch. After a crash, replay begins at
// the last restartpoint, which can be many minutes old. [ReplayGuard] would then replace the data, and it cannot step in if only one
// process has crashed, because PostgreSQL then recovers by itself.
//
// The request costs nothing unless the replica has replayed a new checkpoint, as it has before each such copy commits.
func restartpointJob(n *node.Node) schedule.Job {
	var secured string
	isRunningReplica := func() bool {
		view := n.World().View
		self, _ := view.Member(n.Config.Name)
		return !n.HoldsLeaderKey(view) && patroni.IsRunningState(self.State)
	}
	run := func(ctx context.Context) error {
		recent, err := readRecentDatabases(ctx, n)
		if err != nil { // status reports a server that does not answer
			n.Log.Debug("cannot look for copied databases", "err", err)
			return nil
		}
		if recent == "" || recent == secured {
			return nil
		}
		if err := writeRestartpoint(ctx, n); err != nil {
			return err
		}
		secured = recent
		return nil
	}
	return schedule.Job{Name: "secure copied databases", While: isRunningReplica, Every: databasesInterval, Long: true, Run: run}
}

func readRecentDatabases(ctx context.Context, n *node.Node) (recent string, err error) {
	ctx, cancel := context.WithTimeout(ctx, databasesInterval)
	defer cancel()
	err = n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) error { return conn.QueryRow(ctx, recentDatabasesSQL).Scan(&recent) })
	return recent, err
}

func writeRestartpoint(ctx context.Context, n *node.Node) error {
	ctx, cancel := n.WhileWorking(ctx, stallLimit, n.Config.Name)
	defer cancel()
	self, err := n.Member(n.Config.Name)
	if err != nil {
		return err
	}
	return datacheck.Checkpoint(ctx, []datacheck.Copy{CopyOn(n, self)})
}
