package postgres

import "time"

// stallTimer accumulates the time for which a server has been unresponsive. Each probe's contribution is capped: if this process
// was suspended (a frozen host, a paused VM), a long probe proves nothing about the server.
type stallTimer struct {
	total time.Duration
	until time.Duration // clock reading up to which time is counted
	count int           // consecutive unanswered probes
}

// record adds a probe that ran between two clock readings, counting at most maxStep. An answered probe resets the timer.
func (s *stallTimer) record(from, to time.Duration, answered bool, maxStep time.Duration) {
	if answered {
		*s = stallTimer{}
		return
	}
	if s.count > 0 {
		from = s.until // also count the time between probes
	}
	s.total += min(to-from, maxStep)
	s.until = to
	s.count++
}

// hasReached reports whether the stall has lasted for timeout and for at least two probes.
func (s *stallTimer) hasReached(timeout time.Duration) bool {
	return s.count >= 2 && s.total >= timeout
}
