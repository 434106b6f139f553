package restore

import (
	"context"
	"errors"
	"time"

	"pgha/internal/node"
)

func (m *Manager) prepare(ctx context.Context, req PrepareRequest) (none node.None, err error) {
	t := req.To.target()
	ctx, release, err := m.beginJob(ctx, "the restore to "+t.String())
	if err != nil {
		return none, err
	}
	defer release()
	plan, err := m.planReplacement(ctx, t)
	if err != nil {
		return none, asRefusal(err)
	}
	rec, done := m.newCopy(ctx, plan), preparedCopy{id: req.ID}
	rec.background = true
	if t == (target{}) {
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
	return none, nil
}
