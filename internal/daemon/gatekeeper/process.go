package gatekeeper

import (
	"context"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgprogress"
	"pgha/internal/pg/postgres"
)

// postgresRestartTimeout limits how long a PostgreSQL restart counts as intentional.
const postgresRestartTimeout = 60 * time.Second

// forwardProbes reports the state of PostgreSQL and Patroni to the gate after each probe.
func (k *Keeper) forwardProbes(ctx context.Context) {
	var gone bool       // the previous probe found no PostgreSQL
	var restarting bool // its last exit belongs to a planned restart, which is not complete yet
	var exitedAt time.Time
	var lastReplicaProbe postgres.Probe
	lastPrimary := k.loadLastPrimary()
	var systemID string
	var promotion pgprogress.Promotion
	pid := 0                 // of the postmaster for which systemID was read
	lastAnswer := time.Now() // when PostgreSQL was last anything but a primary that refuses pgha's connections
	k.deps.Watcher.Follow(ctx, func(p postgres.Probe) {
		// A replica that no longer streams knows only the timeline of its last checkpoint. Its real timeline never decreases.
		if p.Kind == postgres.Recovery {
			if p.PID == lastReplicaProbe.PID {
				p.Timeline = max(p.Timeline, lastReplicaProbe.Timeline)
			}
			lastReplicaProbe = p
		}
		promoted := p.Kind == postgres.Primary && lastPrimary != postmaster{p.PID, p.Started}
		if promoted {
			lastPrimary = postmaster{p.PID, p.Started}
		}
		if p.PID != pid || systemID == "" {
			pid, systemID = p.PID, patroni.SystemID(k.n.Config.Postgres.DataDir)
		}
		l := gate.LocalState{
			At: instantAt(p.At), SystemID: systemID, Timeline: p.Timeline, Received: p.ReceivedLSN,
			Replayed: p.ReplayedLSN, StreamedAt: p.StreamedAt,
			PatroniUp: k.isPatroniUp(),
			Stopping:  k.deps.Holds.IsDownExpected(),
		}
		if p.Kind == postgres.Recovery && k.n.HoldsLease() {
			l.PatroniStarved = k.deps.Programs.SamplePatroniStarved()
			l.PromotionAdvanced = promotion.Advanced(p.PID, time.Now())
		} else {
			promotion = pgprogress.Promotion{}
		}
		l.WAL, l.Acked = k.endOfWAL(p), acknowledgedLSN(p)
		l.Process, l.WasPrimary = processState(p, lastPrimary)
		if l.Process != gate.Primary || p.Kind == postgres.Primary {
			lastAnswer = time.Now()
		}
		k.n.Problem(api.CodePostgresAccess, lockoutError(p, time.Since(lastAnswer)))
		k.clearDemotionProblem(p.Kind)
		switch {
		case p.Kind == postgres.Gone && !gone: // just exited: check for a planned restart
			exitedAt = time.Now()
			restarting = k.deps.Holds.IsRestarting() || k.isRestartingPostgres(ctx)
		case p.Kind == postgres.Primary || p.Kind == postgres.Recovery:
			restarting = false
		}
		gone = p.Kind == postgres.Gone
		isNotUpYet := p.Kind == postgres.Gone || p.Kind == postgres.Starting
		isReturnExpected := restarting && time.Since(exitedAt) < postgresRestartTimeout && !l.Stopping
		l.Restarting = p.Stopping || (isNotUpYet && isReturnExpected)
		k.Gate.SetLocal(l)
		if promoted { // after the gate update, which clients are waiting for
			k.saveLastPrimary(lastPrimary)
		}
	})
}

// processState returns PostgreSQL's state and, if it is hung, whether it was a primary. A postmaster seen as a primary remains a
// primary until it exits, even if pgha cannot connect because all slots are taken or its role may not log in.
func processState(p postgres.Probe, lastPrimary postmaster) (state gate.ProcessState, wasPrimary bool) {
	same := p.PID != 0 && lastPrimary == (postmaster{p.PID, p.Started})
	if same && p.Kind == postgres.Unknown {
		return gate.Primary, false
	}
	return gate.ProcessState(p.Kind), same && p.Kind == postgres.Hung
}

// lockoutError returns an error with a remedy once a primary has refused pgha's connections for 10 s.
func lockoutError(p postgres.Probe, since time.Duration) error {
	if since < 10*time.Second {
		return nil
	}
	return fmt.Errorf("%s. Clients are still served, but PostgreSQL is unmonitored: close sessions if all connection slots are in use", p.Err)
}

// instantAt converts a reading of the watcher's monotonic clock, which the gate shares, to an Instant. The wall time is the
// current time minus the reading's age.
func instantAt(mono time.Duration) gate.Instant {
	now := gate.SystemClock{}.Now()
	return gate.Instant{Mono: mono, Wall: now.Wall - int64(now.Mono-mono)}
}

// isRestartingPostgres asks Patroni whether it is restarting PostgreSQL.
func (k *Keeper) isRestartingPostgres(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
	defer cancel()
	state, err := k.n.PatroniAt(k.n.World(), k.n.Config.Address, k.n.Config.Ports.Patroni).State(ctx)
	return err == nil && state == "restarting"
}
