package restore

import (
	"context"
	"errors"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/node"
)

func (m *Manager) prepare(ctx context.Context, req PrepareRequest) (none node.None, err error) {
	t := req.To
	ctx, release, err := m.beginJob(ctx, "the restore to "+t.String())
	if err != nil {
		return none, err
	}
	defer release()
	ctx, claim, err := m.claimBackups(ctx, "the copy for the restore to "+t.String(), true)
	if err != nil {
		return none, err
	}
	defer releaseOnError(claim, &err)
	plan, err := m.planReplacement(ctx, t)
	if err != nil {
		return none, asRefusal(err)
	}
	rec, done := m.newCopy(ctx, plan), preparedCopy{id: req.ID}
	rec.background, rec.hooks = true, m.trackCopy(claim)
	if t.IsLatest() {
		done.warning, err = rec.tryCandidates(ctx, plan, func(c candidate, _ bool) error {
			done.unfinished = &c
			if err := rec.copyBackup(ctx, plan.engine, c); err != nil {
				return err
			}
			return m.catchUp(ctx, rec, c.timeline)
		})
	} else {
		var out Result
		if out, err = rec.restoreDurable(ctx, plan); err == nil {
			err = rec.writeMarker(req.ID, out)
		}
	}
	if err != nil {
		return none, errors.Join(asRefusal(err), rec.Clear(context.WithoutCancel(ctx)))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	done.expires = time.Now().Add(preparedCopyTTL)
	m.prepared, m.cleanedUp = done, false
	m.jobs.Go(func() { m.holdPrepared(req.ID, claim) })
	return none, nil
}

// holdPrepared keeps the claim of a prepared copy until the restore takes the copy, or [Manager.cleanUpAborted] has deleted it.
func (m *Manager) holdPrepared(id string, claim *node.Claim) {
	defer claim.Release()
	for exists := true; exists && poll.Sleep(m.daemonCtx, recoveryPollInterval); {
		hasBegun := m.n.World().Restoring != nil
		claim.Update(func(needs *api.Claim) { needs.Scratch = !hasBegun })
		m.mu.Lock()
		exists = m.prepared.id == id
		if exists && claim.Err() != nil {
			m.prepared.expires = time.Time{}
			m.n.Wake()
		}
		m.mu.Unlock()
	}
}
