package updates

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
)

// stepWorkLimit bounds one step's wait for running work. It is well below waitLimit, which would end the run.
const stepWorkLimit = 10 * time.Minute

// mayWaitForWork reports whether the step from r to next can be postponed for the application's running work. All waiting ends after
// half of the time in which nodes may start, so that the updates are still installed in this window.
func mayWaitForWork(r, next api.UpdateRun, act action, o observation) bool {
	window, err := cluster.ParseWindow(o.settings.UpdateWindow)
	if err != nil || !next.IsRunning() || next.RebootOnly {
		return false
	}
	start, end := window.Next(o.now)
	if o.now.Before(start) || o.now.Sub(start) >= (end.Sub(start)-closingPeriod)/2 {
		return false
	}
	if !r.IsRunning() {
		return true
	}
	endsSessions := act == actionSwitchover || act == actionRestart || act == actionReboot
	return endsSessions && slices.Contains(o.names(cluster.RoleData), r.Nodes[0]) && o.fault() == "" &&
		age.Within(r.Changed, o.now, stepWorkLimit)
}

// waitsForWork reports whether work is worth waiting for, and records the start of each wait as an event. It asks all data nodes,
// because a session on one may pass through the HAProxy of another.
func (m *Manager) waitsForWork(ctx context.Context) bool {
	work, _ := switchover.RunningWork(ctx, m.n, m.n.DataNodes()...)
	work = slices.DeleteFunc(work, func(w switchover.Work) bool { return w.Stalled })
	if len(work) == 0 {
		return false
	}
	if time.Since(m.workSeen) > time.Minute {
		m.n.Event(api.EventOperation, "", api.ActorPgha, "the maintenance window waits for %s", work[0])
	}
	m.workSeen = time.Now()
	return true
}
