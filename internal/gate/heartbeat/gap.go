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
	since        gate.Instant           // when the first unanswered request was due; zero if there is none
	lastAnswered gate.Instant           // when the last answered request was sent
	last         map[string]clockSample // by peer; nil until the first reply
}

// clockSample holds both hosts' clocks at the time of a reply.
type clockSample struct{ local, remote time.Duration }

// recordRequest records when a request was due. A suspended process or host sends it later than that.
func (d *gapDetector) recordRequest(due gate.Instant) {
	if d.since == (gate.Instant{}) {
		d.since = due
	}
}

// recordReply records a reply and returns the length of the gap that it ends. The peer's clock reveals how long the local clock
// was frozen, as in a paused VM.
func (d *gapDetector) recordReply(peer string, remote time.Duration, sent, now gate.Instant) time.Duration {
	var frozen time.Duration
	if r, ok := d.last[peer]; ok && now.Mono-r.local < time.Minute { // over a longer time, the clocks drift apart
		frozen = max((remote-r.remote)-(now.Mono-r.local), 0)
		if frozen < minGap { // network latency and clock drift explain this much
			frozen = 0
		}
	}
	first := d.last == nil   // silence before the first reply is no gap: the peers may not have been running
	if first || frozen > 0 { // the other peers' samples predate the pause too
		d.last = map[string]clockSample{}
	}
	d.last[peer] = clockSample{now.Mono, remote}
	if d.since == (gate.Instant{}) || sent.Mono < d.since.Mono { // the reply ends no run of unanswered requests
		return frozen
	}
	gap := sent.Sub(d.since)
	if gap > 0 { // assume that the gap began halfway between the last answered and the first unanswered request
		gap += min(d.since.Sub(d.lastAnswered), gate.MeasureInterval) / 2
	}
	gap += frozen
	d.since, d.lastAnswered = (gate.Instant{}), sent
	if first {
		return 0
	}
	return gap
}
