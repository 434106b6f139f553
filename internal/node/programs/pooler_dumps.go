package programs

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/pg/pgbouncer"
)

// dumpWatchInterval applies to a dump that may omit rows. It can end soon after it has read them.
const dumpWatchInterval = 50 * time.Millisecond

// IncompleteDumpsJob ends a pg_dump through the pooler that omits rows. PgBouncer cannot refuse it: only its later statements show
// what it reads.
func (m *Manager) IncompleteDumpsJob() schedule.Job {
	return schedule.Job{
		Name: "end dumps that omit rows", Every: time.Second, Long: true,
		While: func() bool { return m.pooler.process.Load() != nil && isTransactionPooling(m.n.World().Settings) },
		Run:   m.watchDumps,
	}
}

// watchDumps returns once no dump runs that may omit rows.
func (m *Manager) watchDumps(ctx context.Context) error {
	sessions := map[string]*pgx.Conn{} // by database
	defer func() {
		for _, conn := range sessions {
			_ = conn.Close(context.WithoutCancel(ctx))
		}
	}()
	return poll.Until(ctx, dumpWatchInterval, 0, func() (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		isAnyAtRisk := false
		for _, dump := range m.PoolerConsole().Dumps(ctx) {
			isAtRisk, err := m.checkDump(ctx, sessions, dump)
			if err != nil {
				return false, err
			}
			isAnyAtRisk = isAnyAtRisk || isAtRisk
		}
		return !isAnyAtRisk, nil
	})
}

// checkDump adds a session in the dump's database to sessions, unless there is one.
func (m *Manager) checkDump(ctx context.Context, sessions map[string]*pgx.Conn, dump pgbouncer.ToolSession) (isAtRisk bool, _ error) {
	if sessions[dump.Database] == nil {
		primary, err := m.n.Member(m.n.World().View.Leader)
		if err != nil {
			return false, err
		}
		conn, err := m.n.ConnectPostgres(ctx, primary, dump.Database)
		if err != nil {
			return false, err
		}
		sessions[dump.Database] = conn
	}
	verdict, err := pgbouncer.StopIncompleteDump(ctx, sessions[dump.Database], dump)
	if verdict.StoppedAt != "" {
		m.n.Event(api.EventFault, m.n.Config.Name, api.ActorPgha, "a pg_dump of database %q was ended, because through the pooler it "+
			"omits the rows of %s that row-level security hides. Dump through the direct port, as the table's owner: pgha help pooler",
			dump.Database, verdict.StoppedAt)
	}
	return verdict.IsAtRisk && verdict.StoppedAt == "", err
}
