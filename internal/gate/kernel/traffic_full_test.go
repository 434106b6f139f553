//go:build full

package kernel

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"pgha/tests/kit/wait"
)

// startTraffic runs continuous round trips on every route until stop is called, except while the caller holds pause.
func (h *host) startTraffic(pause *sync.RWMutex) (roundTrips func() int64, stop func()) {
	h.t.Helper()
	var done atomic.Bool
	var count atomic.Int64
	var wg sync.WaitGroup
	for _, s := range h.connectAll() {
		wg.Go(func() {
			for !done.Load() {
				pause.RLock()
				err := errors.Join(s.sendRequest(waitTimeout), s.sendReply(waitTimeout))
				pause.RUnlock()
				if err != nil {
					h.t.Errorf("%s: talk: %v", s.route.name, err)
					return
				}
				count.Add(1)
				runtime.Gosched() // loopback never blocks, so yield
			}
		})
	}
	return count.Load, func() {
		done.Store(true)
		wg.Wait()
	}
}

func TestRefreshDropsNothing(t *testing.T) {
	const refreshes, tripsPerRefresh = 2000, 10
	h := newHost(t)
	h.open(Owner, longTTL)
	roundTrips, stop := h.startTraffic(new(sync.RWMutex))
	for i := range refreshes {
		h.open(Owner, longTTL)
		if i%100 == 0 {
			wait.Until(t,
				"the traffic keeps up with the refreshes", func() bool { return t.Failed() || roundTrips() >= int64(i*tripsPerRefresh) })
		}
	}
	stop()
	t.Logf("%d turns of question and answer during %d refreshes", roundTrips(), refreshes)
	if s := h.state(); s.Dropped.Packets != 0 || !s.Open {
		t.Errorf("state is %+v, want open and nothing dropped", s)
	}
}

// The gate changes from replica to owner under traffic. Traffic pauses for the reverse change, which a cluster makes only after
// closing the gate. That change may still drop a delayed ACK, so only the drops after it count.
func TestPromotionDropsNothing(t *testing.T) {
	const promotions = 500
	h := newHost(t)
	h.open(Replica, longTTL)
	var pause sync.RWMutex
	roundTrips, stop := h.startTraffic(&pause)
	for range promotions {
		before := h.state().Dropped
		h.open(Owner, longTTL)
		if s := h.state(); s.Role != Owner || !s.Open || s.Dropped != before {
			t.Errorf("state is %+v, want open as owner and nothing dropped", s)
			break
		}
		pause.Lock()
		h.open(Replica, longTTL)
		pause.Unlock()
		if s := h.state(); s.Role != Replica || !s.Open {
			t.Errorf("state is %+v, want open as replica", s)
			break
		}
	}
	stop()
	t.Logf("%d turns of question and answer during %d promotions", roundTrips(), promotions)
}
