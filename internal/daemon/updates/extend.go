package updates

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/base/schedule"
)

// extendJob starts waitLimit again while a node's checkpoint, shutdown or recovery advances, or the run's current node catches up.
// The time is stored with the run, because another node continues the run after its switchover.
func (m *Manager) extendJob() schedule.Job {
	hasAdvanced, lags := m.n.WorkProbe(), lowestLags{}
	return schedule.Job{
		Name: "extend rolling maintenance", While: m.hasWork, Every: time.Minute, WaitFirst: true,
		Run: func(ctx context.Context) error {
			isWorking := hasAdvanced(ctx)
			run, rev, err := m.state.Fetch(ctx)
			if err != nil || !decideExtend(run, m.now()) {
				return err
			}
			if !isWorking && !lags.observe(m.n.Status(ctx), run.Nodes[0]) {
				return nil
			}
			run.Changed = m.now()
			return m.state.Put(ctx, run, rev, nil)
		},
		Stop: func() { hasAdvanced, lags = m.n.WorkProbe(), lowestLags{} },
	}
}

// lowestLags holds the least WAL that each replica had left to receive and replay while a run waited for it.
type lowestLags map[string]int64

// observe reports whether the replica's lag has a new minimum. A replica that only keeps pace would never catch up.
func (l lowestLags) observe(s api.Status, name string) (hasShrunk bool) {
	i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name })
	if i < 0 || s.FitForMaintenance() {
		return false
	}
	m := s.Members[i]
	if m.Postgres != api.Replica || m.NotStreaming || m.LagBytes < 0 {
		return false
	}
	lag := m.LagBytes + m.UnreplayedBytes
	lowest, isKnown := l[name]
	if isKnown && lag >= lowest {
		return false
	}
	l[name] = lag
	return isKnown
}

// decideExtend leaves a step alone while it may wait for the application, and never revives an overdue run.
func decideExtend(run api.UpdateRun, now time.Time) bool {
	return run.IsRunning() && age.Within(run.Changed, now, waitLimit) && !age.Within(run.Changed, now, stepWorkLimit)
}
