package daemon

import (
	"context"
	"runtime"
	"runtime/debug"
	"time"

	"pgha/internal/base/priority"
	"pgha/internal/base/schedule"
)

// cpuPriorityJob keeps busy queries from starving etcd and the lease renewals. The daemon also runs without that protection.
func (d *Daemon) cpuPriorityJob() schedule.Job {
	var raiser priority.Raiser
	return schedule.Job{
		Name:  "raise CPU priority",
		While: raiser.IsDue,
		Every: time.Second,
		Run: func(context.Context) error {
			if err := raiser.Raise(); err != nil {
				d.Log.Info("pgha runs at normal CPU priority, so saturated CPUs can cause a failover; its unit needs LimitNICE=-15", "err", err)
			}
			return nil
		},
	}
}

// Garbage collector targets. A busy daemon trades more memory for CPU time. Half of the idle target would save 8 MB, and make the
// collector a twelfth of an idle daemon's CPU time.
const idleGCPercent, busyGCPercent = 100, 150

var initialMaxProcs = runtime.GOMAXPROCS(0)

// tuneRuntime limits an idle process to a smaller heap and one CPU. With several CPUs, Go wakes another thread for each short
// task, which is a tenth of an idle daemon's CPU use.
func tuneRuntime(idle bool) {
	if !idle {
		runtime.GOMAXPROCS(initialMaxProcs)
		debug.SetGCPercent(busyGCPercent)
		return
	}
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(idleGCPercent)
	go debug.FreeOSMemory()
}
