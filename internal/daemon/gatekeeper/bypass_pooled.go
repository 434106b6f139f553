package gatekeeper

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node/programs"
)

const poolerCheckInterval = 2 * time.Second

// decidePooledBypass returns the ports on which new connections to and from the pooler skip HAProxy. The pooler holds its clients by
// itself, so they need no serving PostgreSQL. In any doubt the pooler's own connections go to HAProxy, which finds the primary.
func decidePooledBypass(o bypassObservation) []uint16 {
	switch {
	case !o.enabled || !o.poolerMayBypass || !o.leased:
		return nil
	case !o.serving || o.paused:
		return []uint16{o.readWrite}
	}
	return []uint16{o.readWrite, programs.PoolerRoute.Port()}
}

// poolerMayBypass reports whether there is a pooler that can do without HAProxy. The audit log needs HAProxy's log. While a new pgha
// runs on trial, the upgrade may be rolled back to a version that would reset the pooler's translated sessions.
func (k *Keeper) poolerMayBypass(s cluster.Settings) bool {
	isWanted := s.Bypass && s.Pooler != ""
	return isWanted && !s.Audit && k.n.Config.Address.Is4() && !k.deps.OnTrial()
}

// poolerJob prepares each PgBouncer process for clients that bypass HAProxy. It also runs on a replica, so that the first clients after
// a promotion benefit.
func (k *Keeper) poolerJob() schedule.Job {
	opened := 0 // PID of the last process that was tried
	open := func(ctx context.Context) error {
		pid := k.deps.Programs.RelayingPooler()
		if pid == 0 || pid == opened || !k.poolerCanCancelAll(ctx) {
			return nil
		}
		opened = pid // also after an error, because a second attempt would fail too
		if err := k.deps.Programs.OpenPooler(ctx, pid); err != nil && ctx.Err() == nil {
			k.n.Log.Warn("clients reach the pooler through HAProxy", "err", err)
		}
		return nil
	}
	applies := func() bool { return k.poolerMayBypass(k.n.World().Settings) }
	return schedule.Job{Name: "let clients reach the pooler directly", While: applies, Every: poolerCheckInterval, Run: open}
}

// noOlderSessionSQL tells whether all TCP sessions began after $1. It is also true on a replica, whose sessions end before a promotion.
const noOlderSessionSQL = `SELECT pg_is_in_recovery() OR NOT EXISTS (SELECT FROM pg_stat_activity
	WHERE backend_type = 'client backend' AND client_addr IS NOT NULL AND backend_start < $1)`

// poolerCanCancelAll reports whether the sessions from before the pooler have ended. PgBouncer would drop their cancel requests.
func (k *Keeper) poolerCanCancelAll(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, poolerCheckInterval)
	defer cancel()
	since, ok := k.deps.Programs.PooledSince(ctx)
	if !ok {
		return false
	}
	var ended bool
	err := k.n.ReadLocalPostgres(ctx, func(c *pgx.Conn) error { return c.QueryRow(ctx, noOlderSessionSQL, since).Scan(&ended) })
	return err == nil && ended
}
