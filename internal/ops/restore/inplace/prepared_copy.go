package inplace

import (
	"context"
	"errors"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/node"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/worker"
)

const (
	// preparedCopyTTL is how long a prepared copy waits for its restore to begin.
	preparedCopyTTL = 2 * time.Minute
	// A restore to the latest state replays new WAL in rounds, until a round is this short or the last one.
	shortCatchUp = 10 * time.Second
	maxCatchUps  = 5
	// claimInterval is the time between two updates of a prepared copy's claim.
	claimInterval = 200 * time.Millisecond
)

func (r *replacer) prepare(ctx context.Context, req PrepareRequest) (none node.None, err error) {
	t := req.To
	ctx, release, err := r.jobs.Begin(ctx, "the restore to "+t.String())
	if err != nil {
		return none, err
	}
	defer release()
	ctx, claim, err := worker.ClaimBackups(ctx, r.n, "the copy for the restore to "+t.String(), true)
	if err != nil {
		return none, err
	}
	defer worker.ReleaseOnError(claim, &err)
	plan, err := r.planReplacement(ctx, t)
	if err != nil {
		return none, message.AsRefusal(err)
	}
	rec, done := r.newCopy(ctx, plan), preparedCopy{id: req.ID}
	rec.Background, rec.Hooks = true, r.jobs.TrackCopy(claim)
	if t.IsLatest() {
		done.warning, err = rec.TryCandidates(ctx, plan, func(c selection.Candidate, _ bool) error {
			done.unfinished = &c
			if err := rec.CopyBackup(ctx, plan.Repository, c); err != nil {
				return err
			}
			return r.catchUp(ctx, rec, c.Timeline)
		})
	} else {
		var out engine.Result
		if out, err = rec.RestoreDurable(ctx, plan); err == nil {
			err = rec.WriteMarker(req.ID, out)
		}
	}
	if err != nil {
		return none, errors.Join(message.AsRefusal(err), rec.Clear(context.WithoutCancel(ctx)))
	}
	r.leftovers.mu.Lock()
	defer r.leftovers.mu.Unlock()
	done.expires = time.Now().Add(preparedCopyTTL)
	r.leftovers.prepared, r.leftovers.cleanedUp = done, false
	r.jobs.Go(func() { r.holdPrepared(req.ID, claim) })
	return none, nil
}

// catchUp replays the WAL that this primary has written until now, and leaves the copy in recovery.
func (r *replacer) catchUp(ctx context.Context, rec *engine.Recovery, timeline uint32) error {
	for range maxCatchUps {
		// The copy can resume its replay only at a checkpoint.
		conn, err := r.n.ConnectLocalPostgres(ctx)
		if err != nil {
			return err
		}
		_, err = conn.Exec(ctx, "CHECKPOINT")
		var position uint64
		if err == nil {
			err = conn.QueryRow(ctx, "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint").Scan(&position)
		}
		_ = conn.Close(ctx)
		now := time.Now()
		if err == nil {
			err = archivewal.On(ctx, r.n, r.n.Config.Name)
		}
		if err != nil {
			return errNotArchived(err)
		}
		if err := rec.ReplayAndStop(ctx, timeline, position); err != nil || time.Since(now) < shortCatchUp {
			return err
		}
	}
	return nil
}

// holdPrepared keeps the claim of a prepared copy until the restore takes the copy, or [leftovers.cleanUpAborted] has deleted it.
func (r *replacer) holdPrepared(id string, claim *node.Claim) {
	defer claim.Release()
	for exists := true; exists && poll.Sleep(r.jobs.DaemonContext(), claimInterval); {
		hasBegun := r.n.World().RestoreUnfinished()
		claim.Update(func(needs *api.Claim) { needs.Scratch = !hasBegun })
		r.leftovers.mu.Lock()
		exists = r.leftovers.prepared.id == id
		if exists && claim.Err() != nil {
			r.leftovers.prepared.expires = time.Time{}
			r.n.Wake()
		}
		r.leftovers.mu.Unlock()
	}
}
