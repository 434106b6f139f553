package limit

import (
	"net/netip"
	"testing"
	"time"
)

func TestFailures(t *testing.T) {
	var f Failures
	now := time.Now()
	a, b := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	for i := range Burst {
		if wait := f.RetryAfter(a, now); wait != 0 {
			t.Fatalf("failure %d: wait %s", i, wait)
		}
		if first := f.Record(a, now); first != (i == 0) {
			t.Errorf("failure %d: first is %v", i, first)
		}
	}
	if wait := f.RetryAfter(a, now); wait <= 0 || wait > RefillInterval {
		t.Errorf("after %d failures: wait %s", Burst, wait)
	}
	if !f.Allow(b, now) {
		t.Error("another address is held up")
	}
	if now = now.Add(RefillInterval); !f.Allow(a, now) {
		t.Error("it is held up after a pause")
	}
	if f.Record(a, now); f.Allow(a, now) {
		t.Error("the pause was for more than one attempt")
	}
	if now = now.Add((Burst + 1) * RefillInterval); !f.Record(a, now) {
		t.Error("after a long pause a failure is nothing new")
	}
	// A single host can own a whole IPv6 /64.
	c, d := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2")
	for range Burst {
		f.Record(c, now)
	}
	if f.Allow(d, now) {
		t.Error("a neighbour in the same /64 is another source")
	}
}

func TestFailuresStayBounded(t *testing.T) {
	var f Failures
	now := time.Now()
	a := netip.MustParseAddr("10.0.0.0")
	for range 3 * maxRemotes {
		a = a.Next()
		f.Record(a, now)
	}
	if len(f.limiters) > maxRemotes {
		t.Errorf("%d remotes are remembered", len(f.limiters))
	}
	if f.Record(netip.Addr{}, now); !f.Allow(netip.Addr{}, now) {
		t.Error("one failure without an address is too many")
	}
}
