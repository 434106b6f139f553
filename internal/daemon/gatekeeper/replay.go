package gatekeeper

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/postgres"
)

// A promotion replays all received WAL while no client can write. This file keeps that backlog small.

const (
	// maxReaderDelay is the replay time of the WAL that readers may hold back on a failover candidate.
	maxReaderDelay = 5 * time.Second
	// maxReaderBacklog is the same limit in bytes, for a replica that never falls behind and so has no measured rate of replay.
	maxReaderBacklog = 256 << 20
	// backlogCheckInterval applies while there is a backlog.
	backlogCheckInterval = 100 * time.Millisecond
	// conflictPatience exceeds the second for which replay may sleep before it notices that a snapshot is gone.
	conflictPatience = 1200 * time.Millisecond
)

// backlogObservation is the input of decideUnblock.
type backlogObservation struct {
	backlog         uint64
	replayTime      time.Duration // of the backlog; 0 if unknown
	candidate       bool          // a failover could promote this replica
	successor       bool          // a switchover to this replica is in progress
	primarySilent   bool          // the primary neither renews its write lease nor sends WAL
	delayConfigured bool          // the operator has set max_standby_streaming_delay
}

// decideUnblock returns the reason to terminate the sessions that block replay, or "".
func decideUnblock(o backlogObservation) string {
	switch {
	case o.backlog <= switchover.NegligibleBacklog:
		return ""
	case o.successor:
		return reasonSuccessor
	case !o.candidate, o.delayConfigured:
		return ""
	case o.primarySilent:
		return "the primary does not answer, and this replica may have to take over"
	case o.replayTime >= maxReaderDelay, o.backlog > maxReaderBacklog:
		return reasonBacklog
	}
	return ""
}

const (
	reasonSuccessor = "a switchover to this replica is in progress"
	reasonBacklog   = "the backlog would delay a failover; set postgresql.max_standby_streaming_delay to give queries priority"
)

// conflictTimer keeps a brief or already resolved conflict from terminating unrelated sessions.
type conflictTimer struct {
	position uint64
	since    time.Time
}

// isDue reports whether to terminate the next session. Before a promotion, which disconnects the readers anyway, it never waits.
func (t *conflictTimer) isDue(r postgres.Replay, reason string, now time.Time) bool {
	if r.Replayed != t.position {
		t.position, t.since = r.Replayed, now
	}
	if reason == reasonBacklog && !r.BlockedByLock && now.Sub(t.since) < conflictPatience {
		return false
	}
	t.since = now
	return true
}

// replayMeterJob measures the rate of replay.
func (k *Keeper) replayMeterJob() schedule.Job {
	return schedule.Job{Name: "measure WAL replay", While: k.isInRecovery, Every: time.Second, Run: func(context.Context) error {
		k.replayMeter.Add(k.deps.Watcher.Latest())
		return nil
	}}
}

func (k *Keeper) isInRecovery() bool { return k.deps.Watcher.Latest().Kind == postgres.Recovery }

// ReplayLag returns how long a promotion would replay WAL, or 0 while replay keeps pace.
func (k *Keeper) ReplayLag() time.Duration {
	if !k.isInRecovery() {
		return 0
	}
	return k.replayMeter.Lag()
}

// backlogJob carries out decideUnblock.
func (k *Keeper) backlogJob() schedule.Job {
	var received uint64 // the received LSN at the previous run
	var interval time.Duration
	limit := func(ctx context.Context) error {
		p := k.deps.Watcher.Latest()
		interval = backlogCheckInterval
		if decideUnblock(k.observeBacklog(postgres.Replay{Received: p.ReceivedLSN, Replayed: p.ReplayedLSN}, received)) != "" {
			if err := k.withPostgres(ctx, func(c *pgx.Conn) error { return k.unblockReplay(ctx, c, received) }); err != nil {
				k.n.Log.Debug("cannot check whether sessions block WAL replay", "err", err)
			}
			interval = time.Second // limits the rate of new sessions
		}
		received = p.ReceivedLSN
		return nil
	}
	return schedule.Job{
		Name: "limit the replay backlog", While: k.hasBacklog, Every: time.Second, Sooner: func() time.Duration { return interval },
		Run: limit,
	}
}

func (k *Keeper) hasBacklog() bool {
	p := k.deps.Watcher.Latest()
	return p.Kind == postgres.Recovery && p.ReceivedLSN-p.ReplayedLSN > switchover.NegligibleBacklog
}

func (k *Keeper) observeBacklog(r postgres.Replay, receivedBefore uint64) backlogObservation {
	s, view, prepared := k.Status(), k.n.World().View, k.caughtUpAt.Load()
	self := node.PublishedMember(view, k.n.Config.Name)
	return backlogObservation{
		backlog: r.Backlog(), replayTime: k.replayMeter.Estimate(r.Backlog()), delayConfigured: r.DelayConfigured,
		candidate:     node.PublishedSuccession(view, s.Owner).Refusal(self, "it") == "",
		successor:     prepared != nil && time.Since(*prepared) < switchover.HoldTimeout,
		primarySilent: s.Quorum && s.Silent > s.Promise/2 && r.Received == receivedBefore,
	}
}

// unblockReplay terminates sessions for as long as decideUnblock has a reason.
func (k *Keeper) unblockReplay(ctx context.Context, c *pgx.Conn, receivedBefore uint64) error {
	var timer conflictTimer
	for {
		r, err := postgres.ReadReplay(ctx, c)
		reason := decideUnblock(k.observeBacklog(r, receivedBefore))
		if err != nil || reason == "" || r.Paused {
			return err
		}
		interval := backlogCheckInterval
		r.Blocked = r.Blocked && timer.isDue(r, reason, time.Now())
		if r.Blocked { // more sessions may hold the same lock
			interval = drainPollInterval
		}
		if err := k.terminateBlocker(ctx, c, r, reason); err != nil || !poll.Sleep(ctx, interval) {
			return err
		}
	}
}

func (k *Keeper) terminateBlocker(ctx context.Context, c *pgx.Conn, r postgres.Replay, reason string) error {
	if !r.Blocked {
		return nil
	}
	s, err := postgres.TerminateReplayBlocker(ctx, c)
	if s.PID != 0 {
		k.n.Log.Warn("terminated a session that blocked WAL replay", "why", reason, "backlog_bytes", r.Backlog(),
			"pid", s.PID, "user", s.User, "database", s.Database, "application", s.Application)
	}
	return err
}

// isCaughtUp reports whether replay has passed goal and keeps pace. Replay stops short of a goal inside an incomplete record.
func isCaughtUp(previous, r postgres.Replay, goal uint64) bool {
	keepsPace := !r.Blocked && r.Backlog() <= switchover.NegligibleBacklog
	waitsForWAL := r.Replayed == previous.Replayed && !r.Busy
	return keepsPace && (r.Replayed >= goal || waitsForWAL)
}

// CatchUp implements [switchover.CatchUpTask].
func (k *Keeper) CatchUp(ctx context.Context, req switchover.CatchUpRequest) (out switchover.CatchUpResult, err error) {
	start := time.Now()
	err = k.withPostgres(ctx, func(c *pgx.Conn) error {
		var previous postgres.Replay
		for goal := uint64(0); ; {
			r, err := postgres.ReadReplay(ctx, c)
			if goal == 0 { // the goal is the WAL that had arrived at the start
				goal = r.Received
			}
			out = switchover.CatchUpResult{Backlog: r.Backlog(), Paused: r.Paused}
			if err != nil || r.Paused || isCaughtUp(previous, r, goal) || time.Since(start) >= req.Wait {
				return err
			}
			if err := k.terminateBlocker(ctx, c, r, reasonSuccessor); err != nil || !poll.Sleep(ctx, drainPollInterval) {
				return err
			}
			previous = r
		}
	})
	now := time.Now()
	k.caughtUpAt.Store(&now)
	return out, err
}
