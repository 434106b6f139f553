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
		Run: func(ctx context.Context) error {
			for _, dump := range m.listDumps(ctx) {
				if err := m.watchDump(ctx, dump); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func (m *Manager) listDumps(ctx context.Context) []pgbouncer.ToolSession {
	ctx, cancel := context.WithTimeout(ctx, poolerProbeTimeout)
	defer cancel()
	return m.PoolerConsole().Dumps(ctx)
}

// watchDump returns once the dump has ended, or cannot omit rows.
func (m *Manager) watchDump(ctx context.Context, dump pgbouncer.ToolSession) error {
	primary, err := m.n.Member(m.n.World().View.Leader)
	if err != nil {
		return err
	}
	conn, err := m.n.ConnectPostgres(ctx, primary, dump.Database)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return poll.Until(ctx, dumpWatchInterval, 0, func() (bool, error) { return m.checkDump(ctx, conn, dump) })
}

func (m *Manager) checkDump(ctx context.Context, conn *pgx.Conn, dump pgbouncer.ToolSession) (isOver bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	verdict, err := pgbouncer.StopIncompleteDump(ctx, conn, dump)
	if verdict.StoppedAt != "" {
		m.n.Event(api.EventFault, m.n.Config.Name, api.ActorPgha, "a pg_dump of database %q was ended, because through the pooler it "+
			"omits the rows of %s that row-level security hides. Dump through the direct port, as the table's owner: pgha help pooler",
			dump.Database, verdict.StoppedAt)
	}
	return verdict.StoppedAt != "" || !verdict.IsAtRisk, err
}
