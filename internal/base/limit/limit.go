// Package limit rate-limits failed authentication attempts.
package limit

import (
	"math"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Failures limits failed attempts by remote address: [Burst] at once, then one per [RefillInterval]. The zero value is ready and
// safe for concurrent use.
type Failures struct {
	mu       sync.Mutex
	limiters map[netip.Prefix]*rate.Limiter
}

// The failure budget of a remote host.
const (
	Burst          = 10
	RefillInterval = 6 * time.Second

	// maxRemotes bounds memory use.
	maxRemotes = 1024
)

// bucketKey groups the addresses that one attacker can choose freely.
func bucketKey(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	bits := 32
	if a.Is6() {
		bits = 64
	}
	p, err := a.Prefix(bits)
	if err != nil {
		return netip.Prefix{} // invalid addresses share a bucket
	}
	return p
}

// RetryAfter returns the delay before the remote host may try again, or 0.
func (f *Failures) RetryAfter(remote netip.Addr, now time.Time) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.limiters[bucketKey(remote)]
	if l == nil {
		return 0
	}
	missing := 1 - l.TokensAt(now)
	if missing <= 0 {
		return 0
	}
	return time.Duration(math.Ceil(missing * float64(RefillInterval)))
}

// Allow reports whether the remote host may try now.
func (f *Failures) Allow(remote netip.Addr, now time.Time) bool {
	return f.RetryAfter(remote, now) == 0
}

// Record counts a failure and reports whether it is the first in a while, and so worth logging.
func (f *Failures) Record(remote netip.Addr, now time.Time) (first bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.limiters == nil {
		f.limiters = map[netip.Prefix]*rate.Limiter{}
	}
	n := bucketKey(remote)
	l := f.limiters[n]
	if l == nil {
		f.evict(now)
		l = rate.NewLimiter(rate.Every(RefillInterval), Burst)
		f.limiters[n] = l
	}
	first = l.TokensAt(now) >= Burst
	l.AllowN(now, 1)
	return first
}

// evict keeps the table bounded. It drops remotes without recent failures or, failing that, an arbitrary remote.
func (f *Failures) evict(now time.Time) {
	if len(f.limiters) < maxRemotes {
		return
	}
	for n, l := range f.limiters {
		if l.TokensAt(now) >= Burst {
			delete(f.limiters, n)
		}
	}
	for n := range f.limiters {
		if len(f.limiters) < maxRemotes {
			break
		}
		delete(f.limiters, n)
	}
}
