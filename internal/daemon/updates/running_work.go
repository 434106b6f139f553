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

// newWaitGap separates two waits: running work that is seen again within this time continues the same wait.
const newWaitGap = time.Minute

// mayWaitForWork reports whether the step from current to next can be postponed for the application's running work. A maintenance
// window may wait before its run starts, and before each step that ends the sessions of a data node.
func mayWaitForWork(current, next api.UpdateRun, act action, o observation) bool {
	continuesUpdates := next.IsRunning() && !next.RebootOnly
	if !continuesUpdates || !isEarlyInWindow(o) {
		return false
	}
	if !current.IsRunning() { // this step starts the run
		return true
	}
	endsSessions := act == actionSwitchover || act == actionRestart || act == actionReboot
	if !endsSessions {
		return false
	}
	isDataNode := slices.Contains(o.names(cluster.RoleData), current.Nodes[0]) // the node of this step
	isClusterFit := o.fault() == ""
	hasTimeLeft := age.Within(current.Changed, o.now, stepWorkLimit)
	return isDataNode && isClusterFit && hasTimeLeft
}

// isEarlyInWindow reports whether the maintenance window is open, and less than half of the time in which nodes may start has passed.
// All waiting ends then, so that the updates are still installed in this window.
func isEarlyInWindow(o observation) bool {
	window, err := cluster.ParseWindow(o.settings.UpdateWindow)
	if err != nil {
		return false
	}
	start, end := window.Next(o.now)
	timeForStarts := end.Sub(start) - closingPeriod
	return !o.now.Before(start) && o.now.Sub(start) < timeForStarts/2
}

// waitsForWork reports whether the application has work that is making progress, and records the start of each wait as an event.
// It asks all data nodes, because a session on one may pass through the HAProxy of another.
func (m *Manager) waitsForWork(ctx context.Context) bool {
	work, _ := switchover.RunningWork(ctx, m.n, m.n.DataNodes()...)
	work = slices.DeleteFunc(work, func(w switchover.Work) bool { return w.Stalled })
	if len(work) == 0 {
		return false
	}
	if time.Since(m.workSeen) > newWaitGap {
		m.n.Event(api.EventOperation, "", api.ActorPgha, "the maintenance window waits for %s", work[0])
	}
	m.workSeen = time.Now()
	return true
}
