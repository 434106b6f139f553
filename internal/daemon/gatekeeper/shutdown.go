package gatekeeper

import (
	"context"
	"slices"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/pg/postgres"
)

// A PostgreSQL that shuts down refuses clients promptly, so it never counts as hung, and Patroni keeps the leader key meanwhile.
// Patroni's primary_stop_timeout is no remedy: it also ends a checkpoint that progresses, and applies only in synchronous mode.

// killTimeout bounds the steps that end a stalled shutdown. It is shorter than the lease of the leader key.
const killTimeout = 10 * time.Second

type shutdownAction string

const (
	shutdownWait    shutdownAction = "wait"
	shutdownKill    shutdownAction = "kill PostgreSQL and let Patroni continue"
	shutdownRestart shutdownAction = "restart PostgreSQL as the primary"
)

// shutdownObservation is the input of decideStalledShutdown.
type shutdownObservation struct {
	holdsLeaderKey bool
	paused         bool
	downExpected   bool // an operation with its own timeout stops PostgreSQL, and may need a clean shutdown
	synchronous    bool
	standbys       []string // in the sync key
	target         string   // of the switchover, if any
}

// decideStalledShutdown chooses how to end a shutdown that makes no progress. Only a complete shutdown sends all WAL to the
// replicas, so the primary keeps its role unless commits have waited for the successor.
func decideStalledShutdown(o shutdownObservation) shutdownAction {
	successorHasCommits := o.synchronous && len(o.standbys) > 0 && (o.target == "" || slices.Contains(o.standbys, o.target))
	switch {
	case o.paused || o.downExpected:
		return shutdownWait
	case !o.holdsLeaderKey || successorHasCommits:
		return shutdownKill
	}
	return shutdownRestart
}

// newShutdownCheck returns a check that ends a shutdown of PostgreSQL that makes no progress.
func (r *reactor) newShutdownCheck(ctx context.Context) func() {
	var (
		server    postmaster
		shutdown  *postgres.Shutdown // nil until server begins to shut down
		sampledAt time.Duration
		warned    bool
	)
	sample := func() (err error) {
		if shutdown == nil {
			if shutdown, err = postgres.WatchShutdown(server.PID); err != nil {
				return err
			}
		}
		if stalled, err := shutdown.Sample(sampledAt); !stalled {
			return err
		}
		return r.endStalledShutdown(ctx, server)
	}
	return func() {
		p, now := r.watcher.Latest(), monotonic()
		if current := (postmaster{p.PID, p.Started}); current != server {
			server, shutdown, warned = current, nil, false
		}
		isShuttingDown := p.Stopping || shutdown != nil
		if !isShuttingDown || now-sampledAt < postgres.ShutdownSampleInterval {
			return
		}
		sampledAt = now
		if err := sample(); err != nil && !warned {
			warned = true
			r.keeper.n.Log.Warn("cannot supervise the shutdown of PostgreSQL", "err", err)
		}
	}
}

func (r *reactor) endStalledShutdown(ctx context.Context, server postmaster) error {
	n := r.keeper.n
	l, err := n.Leadership(ctx)
	if err != nil {
		return err
	}
	if running, err := postgres.IsRunning(server.PID, server.Started); !running {
		return err
	}
	v := l.View
	action := decideStalledShutdown(shutdownObservation{
		holdsLeaderKey: n.HoldsLeaderKey(v), paused: v.Paused, downExpected: r.keeper.deps.Holds.IsDownExpected(),
		synchronous: v.Synchronous(), standbys: v.Sync.Standbys, target: v.Request.Member,
	})
	const event = "killing PostgreSQL, whose shutdown makes no progress"
	killCtx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	switch action {
	case shutdownKill:
		n.Event(api.EventFault, n.Config.Name, api.ActorPgha, event)
		return postgres.Kill(killCtx, n.Config.Postgres.DataDir)
	case shutdownRestart:
		// A restarted Patroni would carry the request out before any replica has reconnected.
		if err := cancelDueRequest(killCtx, n, v); err != nil {
			return err
		}
		n.Event(api.EventFault, n.Config.Name, api.ActorPgha, event+"; it restarts as the primary, because the replicas may lack commits")
		done := r.keeper.deps.Holds.BeginRestart() // keeps the write lease on this node
		defer done()
		err = r.killPatroniAndPostgres(killCtx)
		answersAsPrimary := func() bool { return r.watcher.Latest().Kind == postgres.Primary }
		poll.Holds(ctx, postgres.ShutdownSampleInterval, postgresRestartTimeout, answersAsPrimary)
	}
	return err
}

// killPatroniAndPostgres kills Patroni first, because it would release the leader key when PostgreSQL exits. The next Patroni
// finds a crashed primary.
func (r *reactor) killPatroniAndPostgres(ctx context.Context) error {
	defer r.keeper.n.Wake()
	release := r.keeper.deps.Holds.HoldPatroni(false, func() string { return "waiting for PostgreSQL to exit" })
	defer release()
	if err := r.keeper.deps.Programs.Patroni.StopBy(ctx, syscall.SIGKILL); err != nil {
		return err
	}
	return postgres.Kill(ctx, r.keeper.n.Config.Postgres.DataDir)
}
