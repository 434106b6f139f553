// Package limit bounds how often a remote host may fail to prove who it is.
package limit

import (
	"math"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Failures limits failed attempts by remote address: [Burst] at once, then one
// every [Every]. The zero value is ready; it is safe for concurrent use.
type Failures struct {
	mu sync.Mutex
	by map[netip.Prefix]*rate.Limiter
}

// How many failures a remote host has.
const (
	Burst = 10
	Every = 6 * time.Second

	// maxRemotes bounds the memory: so many remotes are remembered.
	maxRemotes = 1024
)

// network groups what one attacker can choose freely.
func network(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	bits := 32
	if a.Is6() {
		bits = 64
	}
	p, err := a.Prefix(bits)
	if err != nil {
		return netip.Prefix{} // no address: one bucket for all of those
	}
	return p
}

// Wait returns how long the remote host has to wait for its next attempt; 0 when
// it may try now.
func (f *Failures) Wait(remote netip.Addr, now time.Time) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.by[network(remote)]
	if l == nil {
		return 0
	}
	missing := 1 - l.TokensAt(now)
	if missing <= 0 {
		return 0
	}
	return time.Duration(math.Ceil(missing * float64(Every)))
}

// Allow reports whether the remote host may try now.
func (f *Failures) Allow(remote netip.Addr, now time.Time) bool { return f.Wait(remote, now) == 0 }

// Note counts a failure. It reports whether it is the first one for a while: one
// that is worth a line in a log.
func (f *Failures) Note(remote netip.Addr, now time.Time) (first bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.by == nil {
		f.by = map[netip.Prefix]*rate.Limiter{}
	}
	n := network(remote)
	l := f.by[n]
	if l == nil {
		f.makeRoom(now)
		l = rate.NewLimiter(rate.Every(Every), Burst)
		f.by[n] = l
	}
	first = l.TokensAt(now) >= Burst
	l.AllowN(now, 1)
	return first
}

// makeRoom forgets remotes that have not failed for a while, any other one if
// there are none: memory stays bounded whatever arrives.
func (f *Failures) makeRoom(now time.Time) {
	if len(f.by) < maxRemotes {
		return
	}
	for n, l := range f.by {
		if l.TokensAt(now) >= Burst {
			delete(f.by, n)
		}
	}
	for n := range f.by {
		if len(f.by) < maxRemotes {
			break
		}
		delete(f.by, n)
	}
}
