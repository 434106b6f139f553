//go:build full

package kernel

import (
	"sync"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// No packet is dropped by the updates of either process, or by turning the heartbeat lease on or off.
func TestHeartbeatUpdatesDropNothing(t *testing.T) {
	h := newHost(t)
	h.open(Owner, longTTL)
	agent := newKernel(t, h.ns, testPort)
	roundTrips, stop := h.startTraffic(new(sync.RWMutex))
	for i := range 300 {
		must.Succeed(t, agent.RenewHeartbeat(t.Context(), deadlineIn(longTTL)))
		if i/10%2 == 0 {
			h.openWithHeartbeat(longTTL)
		} else {
			h.open(Owner, longTTL)
		}
		wait.Until(t, "the traffic keeps up", func() bool { return t.Failed() || roundTrips() >= int64(i) })
	}
	stop()
	if s := h.state(); s.Dropped.Packets != 0 || !s.Open {
		t.Errorf("state is %+v, want open and nothing dropped", s)
	}
}
