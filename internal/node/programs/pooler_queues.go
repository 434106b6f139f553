package programs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/activity"
	"pgha/internal/pg/pgbouncer"
	"pgha/internal/pg/sqladmin"
	"pgha/supervisor"
)

// CheckPoolerQueues returns an error if clients are waiting on an exhausted pool, or if a tool that must bypass the pooler uses it.
func (m *Manager) CheckPoolerQueues(ctx context.Context) error {
	p := m.pooler.process.Load()
	if p == nil || p.Status().State != supervisor.Running {
		return nil
	}
	if pools, err := m.PoolerConsole().Pools(ctx); err == nil {
		settings := m.n.World().Settings
		if isTransactionPooling(settings) && pools.Servers > 0 {
			err = m.PoolerConsole().CheckTools(ctx)
		}
		return errors.Join(checkPoolExhaustion(pgbouncer.Mode(settings.Pooler), poolSize(settings), pools.Queues), err)
	}
	return nil // the health check handles this failure
}

func poolSize(s cluster.Settings) int { return cmp.Or(s.PoolSize, cluster.DefaultPoolSize) }

func checkPoolExhaustion(mode pgbouncer.Mode, size int, queues []pgbouncer.Queue) error {
	var errs []error
	for _, q := range queues {
		// Skip clients that wait for a primary: no server connection is busy then.
		if q.Busy == 0 || mode != pgbouncer.Session && q.Busy < size || q.Longest < poolerQueueWarnDelay {
			continue
		}
		wait := fmt.Sprintf("clients of %s wait for a connection to database %s, and get an error after a minute", q.User, q.Database)
		if mode == pgbouncer.Session {
			errs = append(errs, fmt.Errorf("%s: PostgreSQL accepts no more connections; pgha logs pgbouncer shows why. "+
				"Reduce the applications' connections, or allow more: pgha config set --restart postgresql.max_connections=N", wait))
			continue
		}
		literal := func(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
		// A working transaction is idle too, between its statements.
		terminateSQL := "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state LIKE 'idle in transaction%' " +
			"AND now() - state_change > '5s' AND " + activity.ExpendableSQL +
			" AND usename = " + literal(q.User) + " AND datname = " + literal(q.Database)
		errs = append(errs, fmt.Errorf("%s: transactions hold all %d connections (pool_size). "+
			"To terminate idle transactions, which lose their changes: pgha psql -c %s", wait, size, sqladmin.QuoteReadably(terminateSQL)))
	}
	return errors.Join(errs...)
}
