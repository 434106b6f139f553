package postgres

import (
	"strings"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/procstat"
)

const (
	// ShutdownSampleInterval is the time between two calls of [Shutdown.Sample].
	ShutdownSampleInterval = time.Second
	// idleShutdownTimeout applies while all processes sleep. It exceeds the wal_sender_timeout of every profile.
	idleShutdownTimeout = 30 * time.Second
	// busyShutdownTimeout applies while a process computes, or waits for a CPU or for one disk request.
	busyShutdownTimeout = 2 * time.Minute
)

// Shutdown follows the progress of a server's shutdown, during which no query can ask for it.
//
// PostgreSQL itself sets no limit. If a fast shutdown arrives between the crash of a process and the start of redo, the postmaster
// waits forever for a checkpointer that it has not told to exit.
type Shutdown struct {
	processes        map[int]procstat.Activity
	idle, noProgress stallTimer
}

// WatchShutdown follows the present children of a postmaster. Later ones only refuse clients, and the logger records that.
func WatchShutdown(postmasterPID int) (*Shutdown, error) {
	children, err := procstat.Children(postmasterPID)
	if err != nil {
		return nil, err
	}
	s := &Shutdown{processes: map[int]procstat.Activity{}}
	for _, pid := range children {
		if !strings.HasSuffix(procstat.Title(pid), ": logger") { // Sample handles a process that has exited
			s.processes[pid] = procstat.Activity{}
		}
	}
	return s, nil
}

// Sample reports whether the shutdown has stalled. now is a reading of the monotonic clock.
func (s *Shutdown) Sample(now time.Duration) (stalled bool, err error) {
	current := map[int]procstat.Activity{}
	for pid := range s.processes {
		activity, err := procstat.ReadActivity(pid)
		if err == nil {
			current[pid] = activity
		} else if !hasEnded(pid) {
			return false, err
		}
	}
	return s.record(current, now), nil
}

func hasEnded(pid int) bool {
	stat, err := procstat.Read(pid)
	return pgdata.IsProcessGone(err) || stat.State == 'Z'
}

func (s *Shutdown) record(current map[int]procstat.Activity, now time.Duration) (stalled bool) {
	progressed, busy := len(current) < len(s.processes), false
	for pid, a := range current {
		progressed = progressed || a.AdvancedSince(s.processes[pid])
		busy = busy || a.State == 'D' || a.State == 'R'
	}
	s.processes = current
	const maxStep = 3 * ShutdownSampleInterval
	s.idle.record(now, now, progressed || busy, maxStep)
	s.noProgress.record(now, now, progressed, maxStep)
	return s.idle.hasReached(idleShutdownTimeout) || s.noProgress.hasReached(busyShutdownTimeout)
}
