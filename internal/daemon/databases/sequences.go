package databases

import (
	"context"
	"errors"
	"time"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/pg/maintain"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// RepairSequences repairs the unlogged sequences that a recovery has broken, each time this node becomes the primary.
func (d *Manager) RepairSequences(ctx context.Context) error {
	const problemKey = api.CodeUnloggedSequences
	server := pgsession.Local{SocketDir: d.n.Paths.PostgresSocket(), Port: d.n.Config.Ports.Postgres, User: patroni.Superuser}
	var (
		started uint64                   // identifies the postmaster, which is promoted at most once
		pending *maintain.SequenceRepair // nil when all databases are checked
		retry   time.Time
		backoff time.Duration
	)
	d.host.Watcher.Follow(ctx, func(p postgres.Probe) {
		if p.Kind == postgres.Recovery && pending != nil {
			pending = nil
			d.n.ProblemContext(ctx, problemKey, nil)
		}
		if p.Kind != postgres.Primary || !d.host.OwnsGate() {
			return
		}
		if p.Started != started {
			started, pending, retry, backoff = p.Started, maintain.NewSequenceRepair(server), time.Time{}, 100*time.Millisecond
		}
		if pending == nil || time.Now().Before(retry) {
			return
		}
		repaired, err := pending.Run(ctx)
		if len(repaired) > 0 {
			d.n.Log.Info("repaired unlogged sequences", "count", len(repaired), "first", repaired[0])
		}
		retry, backoff = time.Now().Add(backoff), min(2*backoff, time.Minute)
		if err == nil {
			pending = nil
		} else if !errors.Is(err, maintain.ErrSequenceBroken) {
			d.n.Log.Debug("cannot check unlogged sequences", "err", err) // MonitorDependencies reports databases that do not open
			err = nil
		}
		d.n.ProblemContext(ctx, problemKey, err)
	})
	return nil
}
