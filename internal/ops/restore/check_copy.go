package restore

import (
	"context"
	"errors"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/restore/check"
)

func (m *Manager) check(ctx context.Context, _ node.None) (api.RestoreCheck, error) {
	c := api.RestoreCheck{Node: m.n.Config.Name, Started: m.now().UTC().Truncate(time.Second)}
	ctx, release, err := m.beginJob(ctx, "the restore check")
	if err != nil {
		return c, err
	}
	defer release()
	e, err := m.engine()
	if err != nil {
		return c, err
	}
	plan, err := m.planRecovery(ctx, target{})
	if err != nil {
		return check.Conclude(ctx, c, asRefusal(err))
	}
	c.Backup, c.Size = plan.first().Label, plan.first().Size
	free, err := m.freeSpace()
	if err != nil {
		return c, err
	}
	primaryTime, start := m.primaryTime(ctx), time.Now()
	if spaceErr := decideFreeSpace(free, c.Size); spaceErr != nil {
		c.FilesOnly = spaceErr.Error()
		err := e.Verify(ctx, plan.first().Repo)
		c.Read = time.Since(start)
		return check.Conclude(ctx, c, asRefusal(err))
	}
	s, err := m.workspace(checkName).restoreScratch(ctx, plan, false, m.trackProgress())
	if errors.As(err, new(lateTablespaceError)) {
		return c, err // the backups are intact; check after the next backup
	}
	if err != nil {
		return check.Conclude(ctx, c, asRefusal(err))
	}
	c.Backup, c.Duration = s.from.Label, time.Since(start)
	c, err = s.checkIntegrity(ctx, c, primaryTime)
	if s.skipped != "" {
		c.Problem = joinWarnings(c.Problem, s.skipped+": make a new one with pgha backup now --full")
	}
	m.n.Problem(api.CodeScratchServers, s.destroy(context.WithoutCancel(ctx)))
	return c, err
}
