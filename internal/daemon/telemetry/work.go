package telemetry

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/pg/pgprogress"
)

// workJob publishes the long work of PostgreSQL. It is not a part of the report, which must not wait for a slow disk.
func (t *Telemetry) workJob() schedule.Job {
	var meter pgprogress.Meter
	return schedule.Job{
		Name: "observe the work of PostgreSQL", Every: 4 * time.Second,
		Sooner: func() time.Duration { return t.n.Pacer.Interval(node.ReportInterval) },
		Run: func(ctx context.Context) error {
			work := meter.Sample(t.n.Config.Postgres.DataDir, t.parts.Programs.Patroni.Status().PID, time.Now())
			if work.Kind == pgprogress.Checkpoint && !t.isReplicaKeptOutOfSync() && !t.isCheckpointAwaited(ctx) {
				work = pgprogress.Work{} // a busy server nearly always runs a timed checkpoint
			}
			t.n.SetWork(work)
			return nil
		},
	}
}

// isReplicaKeptOutOfSync reports whether a chosen standby has yet to enter the sync key, which waits for a busy checkpointer.
func (t *Telemetry) isReplicaKeptOutOfSync() bool {
	return len(t.parts.Watcher.Latest().SyncStandbys) > 0 && len(t.n.World().View.Sync.Standbys) == 0
}

func (t *Telemetry) isCheckpointAwaited(ctx context.Context) (isAwaited bool) {
	const query = "SELECT count(*) > 0 FROM pg_stat_get_activity(NULL) WHERE wait_event IN ('CheckpointStart', 'CheckpointDone')"
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err := t.n.ReadLocalPostgres(ctx, func(c *pgx.Conn) error { return c.QueryRow(ctx, query).Scan(&isAwaited) })
	return err == nil && isAwaited
}
