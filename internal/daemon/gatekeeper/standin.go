package gatekeeper

import (
	"context"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// PostgreSQL applies an empty synchronous_standby_names to waiting commits only after a running checkpoint has ended. Until then,
// Patroni names the stand-in: a replication connection of pgha that confirms all WAL and stores none (docs/design/fencing.md).

// standInRetryDelay separates the stand-in's attempts to connect.
const standInRetryDelay = 500 * time.Millisecond

type standInAction string

const (
	standInKeep    standInAction = "change nothing"
	standInRun     standInAction = "confirm WAL"
	standInStop    standInAction = "disconnect"
	standInRequest standInAction = "wake Patroni, which names the stand-in"
)

// decideStandIn follows synchronous_standby_names. Only Patroni may release commits, because it also writes the sync key.
func decideStandIn(p postgres.Probe) standInAction {
	switch {
	case p.Kind == postgres.Unknown, p.Kind == postgres.Hung: // commits may depend on the stand-in
		return standInKeep
	case p.Kind != postgres.Primary:
		return standInStop
	case p.NamesStandIn:
		return standInRun
	case p.StandbyNames == "" && p.SyncWaiting > 0: // a checkpoint began just before the setting became empty
		return standInRequest
	}
	return standInStop
}

// watchStandIn keeps commits from waiting for a checkpoint after Patroni has given up the synchronous standby.
func (r *reactor) watchStandIn(ctx context.Context) {
	var stop func() // nil: the stand-in does not run
	var wokenAt time.Time
	r.watcher.Follow(ctx, func(p postgres.Probe) {
		switch action := decideStandIn(p); {
		case action == standInRun && stop == nil:
			stop = r.startStandIn(ctx)
		case action == standInStop && stop != nil:
			stop()
			stop = nil
		case action == standInRequest && time.Since(wokenAt) >= wakeInterval:
			r.wakePatroni(ctx, "commits wait although no replica is synchronous")
			wokenAt = time.Now()
		}
	})
}

func (r *reactor) startStandIn(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	r.keeper.n.Log.Info("no replica is synchronous: pgha releases commits until PostgreSQL's checkpoint has ended")
	go func() {
		for warned := false; ; warned = true {
			err := r.watcher.StandIn(ctx, patroni.ReplicationUser)
			if !poll.Sleep(ctx, standInRetryDelay) {
				return
			}
			if !warned {
				r.keeper.n.Log.Warn("commits may wait until the checkpoint has ended", "err", err)
			}
		}
	}()
	return cancel
}
