package heartbeat

import (
	"time"

	"pgha/internal/gate"
)

// Gap is a period in which no member replied to this host, or the host itself was frozen.
type Gap struct {
	At  time.Time     `json:"at"` // when it ended
	For time.Duration `json:"for"`
}

// FailoverGap is the gap at which the "instant" profile considers a host failed.
const FailoverGap = 700 * time.Millisecond

// minGap is the shortest gap that is reported.
const minGap = 400 * time.Millisecond

// gapDetector measures periods without replies.
type gapDetector struct {
	since        gate.Instant // when the first unanswered request was due
	lastAnswered gate.Instant // when the last answered request was sent
	last         map[string]clockSample
}

// clockSample holds both hosts' clocks at the time of a reply.
type clockSample struct{ local, remote time.Duration }

// recordRequest records when a request was due. A suspended process or host sends it later than that.
func (s *gapDetector) recordRequest(due gate.Instant) {
	if s.since == (gate.Instant{}) {
		s.since = due
	}
}

// recordReply records a reply and returns the length of the gap that it ends. The peer's clock reveals how long the local clock
// was frozen, as in a paused VM.
func (s *gapDetector) recordReply(peer string, remote time.Duration, sent, now gate.Instant) time.Duration {
	var frozen time.Duration
	if r, ok := s.last[peer]; ok && now.Mono-r.local < time.Minute { // clocks drift apart
		frozen = max((remote-r.remote)-(now.Mono-r.local), 0)
		if frozen < minGap { // network latency and clock drift
			frozen = 0
		}
	}
	first := s.last == nil   // no peer may have been running before
	if first || frozen > 0 { // the other peers' samples predate the pause too
		s.last = map[string]clockSample{}
	}
	s.last[peer] = clockSample{now.Mono, remote}
	if s.since == (gate.Instant{}) || sent.Mono < s.since.Mono {
		return frozen
	}
	gap := sent.Sub(s.since)
	if gap > 0 { // the gap began some time after the last answered request
		gap += min(s.since.Sub(s.lastAnswered), gate.MeasureInterval) / 2
	}
	gap += frozen
	if s.since, s.lastAnswered = (gate.Instant{}), sent; first {
		return 0
	}
	return gap
}
