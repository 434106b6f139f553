package supervisor

import (
	"math"
	"time"
)

// budget is an exponentially decaying failure counter.
type budget struct {
	count float64
	last  time.Time
}

// recordFailure returns the budget after one more failure, the delay before the next attempt, and whether the budget is
// exhausted. random is in [0,1).
func (b budget) recordFailure(p RestartPolicy, now time.Time, random float64) (next budget, wait time.Duration, exhausted bool) {
	if dt := now.Sub(b.last); dt > 0 && b.count > 0 {
		b.count *= math.Exp2(-float64(dt) / float64(p.Budget.HalfLife))
	}
	b.count++
	b.last = now
	wait = p.MaxBackoff
	// The counter decays, so the delay shrinks after a period without failures.
	if d := float64(p.MinBackoff) * math.Exp2(b.count-1); d < float64(p.MaxBackoff) {
		wait = time.Duration(d)
	}
	if exhausted = b.count > float64(p.Budget.Failures); exhausted {
		wait = p.MaxBackoff
	}
	return b, wait - time.Duration(random*float64(wait)/4), exhausted
}
