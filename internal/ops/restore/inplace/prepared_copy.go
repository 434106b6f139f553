package inplace

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/node"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/worker"
)

// An in-place restore copies and replays while the cluster still serves, so that the outage does not grow with the database.
// This comes before the restore is stored in etcd: if it fails or is interrupted, nothing has changed.
//
// A copy to an earlier target is completed now. A copy to the latest state cannot be, because clients still commit: its replay
// catches up, pauses, and is finished after the primary has stopped.
//
// The copy holds a claim ([node.Claim]), which declares two needs: the backup that it reads, which must not be deleted, and its disk
// space. While the claim is marked as scratch, a node that is short of disk space may give the claim up, which deletes the copy.

const (
	// preparedCopyTTL is how long a prepared copy waits for its restore to begin.
	preparedCopyTTL = 2 * time.Minute
	// A copy catches up in rounds. It pauses after a round that is shorter than shortCatchUp, or else after maxCatchUps rounds.
	shortCatchUp = 10 * time.Second
	maxCatchUps  = 5
	// claimInterval is the time between two updates of a prepared copy's claim.
	claimInterval = 200 * time.Millisecond
)

// pausedReplay describes a copy whose server was shut down in the middle of its recovery.
type pausedReplay struct {
	from    selection.Candidate
	skipped string // a warning about damaged backups that were tried first
}

// prepare serves [PrepareTask]. After a failure it deletes the copy. After a success the copy and its claim stay.
func (r *replacer) prepare(ctx context.Context, req PrepareRequest) (none node.None, err error) {
	ctx, release, err := r.jobs.Begin(ctx, "the restore to "+req.To.String())
	if err != nil {
		return none, err
	}
	defer release()
	ctx, claim, err := worker.ClaimForScratch(ctx, r.n, "the copy for the restore to "+req.To.String())
	if err != nil {
		return none, err
	}
	defer worker.ReleaseOnError(claim, &err)
	plan, err := r.planReplacement(ctx, req.To)
	if err != nil {
		return none, message.AsRefusal(err)
	}
	recovery := r.newCopy(ctx, plan)
	recovery.Background = true // the live server has priority
	recovery.Hooks = r.jobs.TrackCopy(claim)
	var paused *pausedReplay
	if req.To.IsLatest() {
		paused, err = r.copyAndPause(ctx, recovery, plan)
	} else {
		err = copyCompletely(ctx, recovery, plan, req.ID)
	}
	if err != nil {
		return none, deleteFailedCopy(ctx, recovery, message.AsRefusal(err))
	}
	r.leftovers.keepPrepared(req.ID, paused)
	r.jobs.Go(func() { r.holdClaim(req.ID, claim) })
	return none, nil
}

// copyCompletely restores the plan's target, and marks the copy as complete for the restore id.
func copyCompletely(ctx context.Context, recovery *engine.Recovery, plan selection.Plan, id string) error {
	result, err := recovery.RestoreDurable(ctx, plan)
	if err != nil {
		return err
	}
	return recovery.WriteMarker(id, result)
}

// copyAndPause copies the first usable backup of the plan, and replays the WAL that the primary has written so far.
func (r *replacer) copyAndPause(ctx context.Context, recovery *engine.Recovery, plan selection.Plan) (*pausedReplay, error) {
	var from selection.Candidate
	skipped, err := recovery.TryCandidates(ctx, plan, func(c selection.Candidate, _ bool) error {
		from = c
		if err := recovery.CopyBackup(ctx, plan.Repository, c); err != nil {
			return err
		}
		return r.catchUp(ctx, recovery, c.Timeline)
	})
	if err != nil {
		return nil, err
	}
	return &pausedReplay{from: from, skipped: skipped}, nil
}

// catchUp replays the WAL that this primary has written until now, and leaves the copy in recovery.
func (r *replacer) catchUp(ctx context.Context, recovery *engine.Recovery, timeline uint32) error {
	for range maxCatchUps {
		conn, err := r.n.ConnectLocalPostgres(ctx)
		if err != nil {
			return err
		}
		position, err := writeCheckpoint(ctx, conn)
		_ = conn.Close(ctx)
		if err != nil {
			return errNotArchived(err)
		}
		roundBegan := time.Now()
		// The copy reads WAL from the archive, so wait until this node has archived the segment with the checkpoint.
		if err := archivewal.On(ctx, r.n, r.n.Config.Name); err != nil {
			return errNotArchived(err)
		}
		if err := recovery.ReplayAndStop(ctx, timeline, position); err != nil {
			return err
		}
		if time.Since(roundBegan) < shortCatchUp {
			break // little WAL is left for the outage
		}
	}
	return nil
}

// writeCheckpoint returns a WAL position just after a new checkpoint. A paused replay can continue only from a checkpoint.
func writeCheckpoint(ctx context.Context, conn *pgx.Conn) (position uint64, err error) {
	if _, err := conn.Exec(ctx, "CHECKPOINT"); err != nil {
		return 0, err
	}
	err = conn.QueryRow(ctx, "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint").Scan(&position)
	return position, err
}

// holdClaim keeps the claim of a prepared copy until the restore has taken the copy, or the cleanup has deleted it.
// Until the restore begins, the copy counts as scratch data, which the node gives up if it needs the disk space.
func (r *replacer) holdClaim(id string, claim *node.Claim) {
	defer claim.Release()
	for poll.Sleep(r.jobs.DaemonContext(), claimInterval) {
		hasBegun := r.n.World().RestoreUnfinished()
		claim.Update(func(needs *api.Claim) { needs.Scratch = !hasBegun })
		if !r.leftovers.hasPrepared(id) {
			return
		}
		if isGivenUp := claim.Err() != nil; isGivenUp {
			r.leftovers.expirePrepared(id) // the next reconcile pass deletes the copy, and hasPrepared then ends this loop
		}
	}
}
