package heartbeat

import (
	"time"

	"pgha/internal/gate"
)

// Gap is a time in which no other member answered this host, or in which it stood
// still itself.
type Gap struct {
	At  time.Time     `json:"at"` // when it ended
	For time.Duration `json:"for"`
}

// Lost is the silence from which on the profile instant takes a host for lost.
const Lost = 700 * time.Millisecond

// leastGap is the shortest silence that is told.
const leastGap = 400 * time.Millisecond

// silence measures for how long nobody has answered.
type silence struct {
	since gate.Instant // when the first question was due that nobody has answered
	good  gate.Instant // when the last was sent that somebody has
	last  map[string]reading
}

// reading is what two clocks showed when a member answered.
type reading struct{ own, theirs time.Duration }

// asked notes a question that was due at that moment: a process or a host that was
// stopped asks late.
func (s *silence) asked(due gate.Instant) {
	if s.since == (gate.Instant{}) {
		s.since = due
	}
}

// answered takes an answer to a question sent at the moment sent, and returns how long
// nobody had answered before. The clock of whoever answers shows how long this host's
// own clock has stood still, as that of a paused VM does.
func (s *silence) answered(by string, theirs time.Duration, sent, now gate.Instant) time.Duration {
	var stood time.Duration
	if r, ok := s.last[by]; ok && now.Mono-r.own < time.Minute { // clocks drift apart
		stood = max((theirs-r.theirs)-(now.Mono-r.own), 0)
		if stood < leastGap { // the way of a packet takes its time, and clocks differ
			stood = 0
		}
	}
	first := s.last == nil  // before that there may have been nobody to answer
	if first || stood > 0 { // what others showed is from before the pause too
		s.last = map[string]reading{}
	}
	s.last[by] = reading{now.Mono, theirs}
	if s.since == (gate.Instant{}) || sent.Mono < s.since.Mono {
		return stood
	}
	gap := sent.Sub(s.since)
	if gap > 0 { // it began at some time after the last question that was answered
		gap += min(s.since.Sub(s.good), gate.MeasureInterval) / 2
	}
	gap += stood
	if s.since, s.good = (gate.Instant{}), sent; first {
		return 0
	}
	return gap
}
