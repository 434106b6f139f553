package updates

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/base/schedule"
)

// extendJob starts waitLimit again while a node's checkpoint, shutdown or recovery advances. The time is stored with the run, because
// another node continues the run after its switchover.
func (m *Manager) extendJob() schedule.Job {
	hasAdvanced := m.n.WorkProbe()
	return schedule.Job{
		Name: "extend rolling maintenance", While: m.hasWork, Every: time.Minute, WaitFirst: true,
		Run: func(ctx context.Context) error {
			if !hasAdvanced(ctx) {
				return nil
			}
			run, rev, err := m.state.Fetch(ctx)
			if err != nil || !decideExtend(run, m.now()) {
				return err
			}
			run.Changed = m.now()
			return m.state.Put(ctx, run, rev, nil)
		},
		Stop: func() { hasAdvanced = m.n.WorkProbe() },
	}
}

// decideExtend leaves a step alone while it may wait for the application, and never revives an overdue run.
func decideExtend(run api.UpdateRun, now time.Time) bool {
	return run.IsRunning() && age.Within(run.Changed, now, waitLimit) && !age.Within(run.Changed, now, stepWorkLimit)
}
