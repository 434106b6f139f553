package integrity

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// DatabaseVersionsSQL returns a text that changes when the creation or the move of a database commits.
const DatabaseVersionsSQL = `SELECT string_agg(oid || ':' || xmin, ' ' ORDER BY oid) FROM pg_database`

const databasesInterval = 5 * time.Second

// restartpointJob keeps a replica from replaying the copy of a database twice: see pgdata.CopySearch. After a crash, replay begins at
// the last restartpoint, which can be many minutes old. [ReplayGuard] would then replace the data, and it cannot step in if only one
// process has crashed, because PostgreSQL then recovers by itself.
//
// The request costs nothing unless the replica has replayed a new checkpoint, as it has before each such copy commits.
func restartpointJob(n *node.Node) schedule.Job {
	var known string
	isRunningReplica := func() bool {
		view := n.World().View
		self, _ := view.Member(n.Config.Name)
		return view.Leader != n.Config.Name && patroni.IsRunningState(self.State)
	}
	run := func(ctx context.Context) error {
		versions, err := readDatabaseVersions(ctx, n)
		if err != nil { // status reports a server that does not answer
			return nil
		}
		if known != "" && versions != known {
			if err := writeRestartpoint(ctx, n); err != nil {
				return err
			}
		}
		known = versions
		return nil
	}
	return schedule.Job{Name: "secure copied databases", While: isRunningReplica, Every: databasesInterval, Long: true, Run: run}
}

func readDatabaseVersions(ctx context.Context, n *node.Node) (versions string, err error) {
	ctx, cancel := context.WithTimeout(ctx, databasesInterval)
	defer cancel()
	err = n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) error { return conn.QueryRow(ctx, DatabaseVersionsSQL).Scan(&versions) })
	return versions, err
}

func writeRestartpoint(ctx context.Context, n *node.Node) error {
	ctx, cancel := n.WhileWorking(ctx, stallLimit, n.Config.Name)
	defer cancel()
	self, err := n.Member(n.Config.Name)
	if err != nil {
		return err
	}
	conn, err := n.ConnectPostgres(ctx, self, "postgres")
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, "CHECKPOINT")
	return errors.Join(err, conn.Close(context.WithoutCancel(ctx)))
}
