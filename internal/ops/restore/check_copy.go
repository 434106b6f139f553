package restore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/pace"
	"pgha/internal/node"
	"pgha/internal/ops/restore/check"
	"pgha/internal/pg/pgbackrest"
)

func (m *Manager) check(ctx context.Context, req CheckRequest) (api.RestoreCheck, error) {
	ctx, release, err := m.beginIdleJob(ctx, checkJobName)
	if err != nil {
		return api.RestoreCheck{}, err
	}
	defer release()
	ctx, claim, err := m.claimBackups(ctx, checkJobName, true)
	if err != nil {
		return api.RestoreCheck{}, err
	}
	defer claim.Release()
	share := pace.Manual
	if req.Routine {
		share = pace.Scheduled
	}
	c, err := m.checkCopy(ctx, claim, share)
	return c, cmp.Or(claim.Err(), context.Cause(ctx), err) // a copy that was given up says nothing about the backups
}

// checkCopy restores and verifies the latest state. Without room for it, it only verifies the repository's files.
func (m *Manager) checkCopy(ctx context.Context, claim *node.Claim, share pace.Share) (api.RestoreCheck, error) {
	c := api.RestoreCheck{Node: m.n.Config.Name, Started: m.now().UTC().Truncate(time.Second)}
	e, err := m.engine()
	if err != nil {
		return c, err
	}
	primaryTime := m.primaryTime(ctx) // before the plan, at whose WAL a paced replay ends
	plan, err := m.planRecovery(ctx, Latest())
	if err != nil {
		return check.Conclude(ctx, c, asRefusal(err))
	}
	c.Backup, c.Size = plan.first().Label, plan.first().Size
	ctx, stop := m.n.PaceWork(ctx, share.For(c.Size))
	defer stop()
	start := time.Now()
	if spaceErr := m.admitScratch(c.Size, diskuse.Roomy); spaceErr != nil {
		c.FilesOnly = spaceErr.Error()
		err := e.Verify(ctx, plan.first().Repo)
		plan.record(ctx, pgbackrest.EvidenceIn(err)...)
		c.Read = time.Since(start)
		return check.Conclude(ctx, c, asRefusal(err))
	}
	s, err := m.workspace(checkName).restoreScratch(ctx, plan, false, m.trackCopy(claim))
	if errors.As(err, new(lateTablespaceError)) {
		return c, err // the backups are intact; check after the next backup
	}
	if err != nil {
		return check.Conclude(ctx, c, asRefusal(err))
	}
	c.Backup, c.Duration = s.from.Label, time.Since(start)
	rested := pace.Rested(ctx)
	c, err = s.checkIntegrity(ctx, c, primaryTime)
	c.Duration -= rested // it predicts a real restore, which never rests
	c.Warning = s.from.suspectWarning()
	if c.Damaged {
		m.recordFailedCheck(ctx, s.from)
	}
	if s.skipped != "" {
		c.Problem = joinWarnings(c.Problem, s.skipped+": see pgha backup list, and make a new one with pgha backup now --full")
	}
	m.n.Problem(api.CodeScratchServers, s.destroy(context.WithoutCancel(ctx)))
	return c, err
}
