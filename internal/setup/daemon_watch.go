package setup

import (
	"slices"
	"time"

	"pgha/systemd"
)

const (
	// A daemon keeps exiting after maxRestarts within restartWindow. A known fault of etcd can crash a new node once.
	maxRestarts   = 3
	restartWindow = time.Minute
	// stoppedPatience outlasts the moment between the stop and the start of a restart.
	stoppedPatience = 3 * time.Second
)

// daemonWatch follows the unit of a daemon that does not answer. The zero value is ready for use.
type daemonWatch struct {
	previous     *systemd.UnitState
	restarts     []time.Time
	stoppedSince time.Time
}

// hasFailed reports whether waiting is futile: systemd keeps restarting the daemon, or has not started it.
func (w *daemonWatch) hasFailed(unit systemd.UnitState, now time.Time) bool {
	if w.previous != nil && unit.Restarts > w.previous.Restarts {
		w.restarts = append(w.restarts, now)
	}
	w.previous = &unit
	w.restarts = slices.DeleteFunc(w.restarts, func(at time.Time) bool { return now.Sub(at) > restartWindow })
	if unit.IsStarted() || unit.Queued || unit.ActiveState == "deactivating" {
		w.stoppedSince = time.Time{}
		return len(w.restarts) >= maxRestarts
	}
	if w.stoppedSince.IsZero() {
		w.stoppedSince = now
	}
	return now.Sub(w.stoppedSince) >= stoppedPatience
}
