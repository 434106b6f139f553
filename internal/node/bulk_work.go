package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pace"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
)

// PaceWork returns a context whose work leaves the data disks to this node's clients. Call stop after the work.
func (n *Node) PaceWork(ctx context.Context, share pace.Share) (_ context.Context, stop context.CancelFunc) {
	ctx, stop = context.WithCancel(ctx)
	if share == pace.Unlimited {
		return ctx, stop
	}
	var isIdle atomic.Bool
	go n.watchClients(ctx, &isIdle)
	dataDir := n.Config.Postgres.DataDir
	dirs := slices.DeleteFunc(n.Paths.DiskDirs(dataDir), func(dir string) bool { return !strings.HasPrefix(dir, dataDir) })
	return pace.With(ctx, pace.Options{Share: share, Dirs: dirs, HasClients: func() bool { return !isIdle.Load() }}), stop
}

const (
	clientsInterval = 250 * time.Millisecond
	// WAL must grow in so many samples in a row, because a heartbeat and the start of a backup write some too.
	clientsMinGrowth = 4
	// clientsLinger bridges the gaps of a light load.
	clientsLinger = 2 * time.Second
)

// clientsSQL includes the WAL position, because the primary's commits wait for a replica's disk too.
const clientsSQL = `
SELECT coalesce(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_receive_lsn() ELSE pg_current_wal_insert_lsn() END::text, ''),
       EXISTS (SELECT FROM pg_stat_get_activity(NULL)
                WHERE backend_type = 'client backend' AND application_name !~ '^(pgha|Patroni|pgBackRest|pgbackrest)'
                  AND (state = 'active' OR state_change > now() - interval '1 s'))`

func (n *Node) watchClients(ctx context.Context, isIdle *atomic.Bool) {
	var previous string
	var growth int
	var lastSeen time.Time
	for {
		position, isBusy := n.sampleClients(ctx)
		growth++
		if position == previous {
			growth = 0
		}
		// Clients that a busy disk has slowed down may not commit in every sample.
		stillWrites := growth > 0 && time.Since(lastSeen) <= clientsLinger
		if isBusy || stillWrites || growth >= clientsMinGrowth {
			lastSeen = time.Now()
			isIdle.Store(false)
		} else if growth == 0 && time.Since(lastSeen) > clientsLinger {
			isIdle.Store(true)
		}
		previous = position
		if !poll.Sleep(ctx, clientsInterval) {
			return
		}
	}
}

// sampleClients takes a server that is too slow to answer for busy, and a stopped one for idle.
func (n *Node) sampleClients(ctx context.Context) (position string, isBusy bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second) // a cancellation would close the shared session
	defer cancel()
	_ = n.ReadLocalPostgres(ctx, func(c *pgx.Conn) error { return c.QueryRow(ctx, clientsSQL).Scan(&position, &isBusy) })
	return position, isBusy || ctx.Err() != nil
}

// Routine is scheduled work that no operator waits for.
type Routine struct {
	Name     string        // such as "scheduled backup"
	Interval time.Duration // between two runs
	Elapsed  time.Duration // since the start of a run that is resumed
	Remedy   string
}

type routineKey struct{}

// BeginRoutine marks the work of ctx for [IsRoutineOn]. Until end is called, status warns if the work outlasts its interval.
func (n *Node) BeginRoutine(ctx context.Context, r Routine) (_ context.Context, end func()) {
	ctx, end = context.WithCancel(context.WithValue(ctx, routineKey{}, true))
	go func() {
		if !poll.Sleep(ctx, r.Interval-r.Elapsed) {
			return
		}
		late := api.Condition{Code: api.CodeBehindSchedule, Subject: r.Name, Remedy: r.Remedy}
		n.RecordCondition(late, fmt.Errorf("it has not finished within %s, and so cannot keep its schedule", api.Age(r.Interval)))
		<-ctx.Done()
		n.RecordCondition(late, nil)
	}()
	return ctx, end
}

// IsRoutineOn reports whether ctx belongs to a [Routine], and a task may tell m so. Version 0.5.0 would refuse that task.
func IsRoutineOn(ctx context.Context, m cluster.Member) bool {
	return ctx.Value(routineKey{}) != nil && m.Version == api.Version
}
