//go:build full

package kernel

import (
	"sync"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// The daemon renews the write lease in the kernel, and the heartbeat process renews the heartbeat lease. Under constant traffic,
// neither renewal drops a packet, and neither does turning the heartbeat lease on or off.
func TestHeartbeatUpdatesDropNothing(t *testing.T) {
	h := newHost(t)
	h.open(Owner, longTTL)
	heartbeatProcess := newKernel(t, h.ns, testPort)
	roundTrips, stop := h.startTraffic(new(sync.RWMutex))
	for i := range 300 {
		must.Succeed(t, heartbeatProcess.RenewHeartbeat(t.Context(), deadlineIn(longTTL)))
		if i/10%2 == 0 { // ten rounds with the heartbeat lease, then ten without
			h.openWithHeartbeat(longTTL)
		} else {
			h.open(Owner, longTTL)
		}
		wait.Until(t, "the client has made a round trip for each round", func() bool { return t.Failed() || roundTrips() >= int64(i) })
	}
	stop()
	if s := h.state(); s.Dropped.Packets != 0 || !s.Open {
		t.Errorf("state is %+v, want open and nothing dropped", s)
	}
}
