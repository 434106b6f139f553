//go:build full

package kernel

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// traffic has every session talk without a pause, except while the caller
// holds the lock, until stop is called; turns tells how often they did.
func (h *host) traffic(hold *sync.RWMutex) (turns func() int64, stop func()) {
	h.t.Helper()
	var done atomic.Bool
	var count atomic.Int64
	var wg sync.WaitGroup
	for _, s := range h.connectAll() {
		wg.Go(func() {
			for !done.Load() {
				hold.RLock()
				err := errors.Join(s.ask(patience), s.answer(patience))
				hold.RUnlock()
				if err != nil {
					h.t.Errorf("%s: talk: %v", s.way.name, err)
					return
				}
				count.Add(1)
				runtime.Gosched() // loopback never makes them wait, but others want a turn
			}
		})
	}
	return count.Load, func() {
		done.Store(true)
		wg.Wait()
	}
}

func TestRefreshDropsNothing(t *testing.T) {
	const refreshes, turnsEach = 2000, 10
	h := newHost(t)
	h.open(Owner, long)
	turns, stop := h.traffic(new(sync.RWMutex))
	for i := range refreshes {
		h.open(Owner, long)
		if i%100 == 0 {
			eventually(t, "the traffic keeps up with the refreshes", func() bool { return t.Failed() || turns() >= int64(i*turnsEach) })
		}
	}
	stop()
	t.Logf("%d turns of question and answer during %d refreshes", turns(), refreshes)
	if s := h.state(); s.Dropped.Packets != 0 || !s.Open {
		t.Errorf("state is %+v, want open and nothing dropped", s)
	}
}

// TestPromotion goes from replica to owner under traffic. On the way back,
// which no cluster takes without shutting first, the traffic pauses.
func TestPromotion(t *testing.T) {
	const promotions = 500
	h := newHost(t)
	h.open(Replica, long)
	var hold sync.RWMutex
	turns, stop := h.traffic(&hold)
	for range promotions {
		h.open(Owner, long)
		if s := h.state(); s.Role != Owner || !s.Open || s.Dropped.Packets != 0 {
			t.Errorf("state is %+v, want open as owner and nothing dropped", s)
			break
		}
		hold.Lock()
		h.open(Replica, long)
		hold.Unlock()
		if s := h.state(); s.Role != Replica || !s.Open {
			t.Errorf("state is %+v, want open as replica", s)
			break
		}
	}
	stop()
	t.Logf("%d turns of question and answer during %d promotions", turns(), promotions)
}
