//go:build full

package kernel

import (
	"sync"
	"testing"
)

// TestContactDropsNothing: neither what the heart nor what the daemon writes costs a
// packet, nor does the step from one kind of gate to the other.
func TestContactDropsNothing(t *testing.T) {
	h := newHost(t)
	h.open(Owner, long)
	heart := newKernel(t, h.ns, testPort)
	turns, stop := h.traffic(new(sync.RWMutex))
	for i := range 300 {
		must(t, heart.Touch(t.Context(), in(long)))
		if i/10%2 == 0 {
			h.openWithContact(long)
		} else {
			h.open(Owner, long)
		}
		eventually(t, "the traffic keeps up", func() bool { return t.Failed() || turns() >= int64(i) })
	}
	stop()
	if s := h.state(); s.Dropped.Packets != 0 || !s.Open {
		t.Errorf("state is %+v, want open and nothing dropped", s)
	}
}
