package postgres

import (
	"testing"
	"time"
)

func TestStallTimer(t *testing.T) {
	type attempt struct {
		from, to time.Duration
		answered bool
	}
	const (
		s       = time.Second
		timeout = 5 * s
		maxStep = 2 * s
	)
	for _, c := range []struct {
		name     string
		attempts []attempt
		total    time.Duration
		hung     bool
	}{
		{name: "never asked"},
		{name: "answered", attempts: []attempt{{0, 9 * s, true}, {9 * s, 20 * s, true}}},
		{name: "one without an answer", attempts: []attempt{{0, s, false}}, total: s},
		{name: "the time between counts", attempts: []attempt{{0, s, false}, {2 * s, 3 * s, false}}, total: 3 * s},
		{name: "long enough", attempts: []attempt{{0, s, false}, {2 * s, 3 * s, false}, {4 * s, 5 * s, false}}, total: 5 * s, hung: true},
		{name: "an answer ends it", attempts: []attempt{{0, s, false}, {2 * s, 4 * s, false}, {4 * s, 5 * s, true}, {5 * s, 6 * s, false}},
			total: s},
		{name: "this process was stopped while asking", attempts: []attempt{{0, 60 * s, false}}, total: 2 * s},
		{name: "stopped, then asked again in vain", attempts: []attempt{{0, 60 * s, false}, {60 * s, 61 * s, false}}, total: 3 * s},
		{name: "stopped between questions", attempts: []attempt{{0, s, false}, {60 * s, 61 * s, false}}, total: 3 * s},
	} {
		var x stallTimer
		for _, q := range c.attempts {
			x.record(q.from, q.to, q.answered, maxStep)
		}
		if x.total != c.total || x.hasReached(timeout) != c.hung {
			t.Errorf("%s: %v, hung %v, want %v, %v", c.name, x.total, x.hasReached(timeout), c.total, c.hung)
		}
	}
	var timer stallTimer
	timer.record(0, time.Minute, false, time.Minute)
	if timer.hasReached(s) {
		t.Error("hung after one question")
	}
}

// TestDiskHangs simulates one probe of a primary per second.
func TestDiskHangs(t *testing.T) {
	for _, c := range []struct {
		name    string
		waiting []int
		flushed []uint64
		hung    bool
	}{
		{"nobody writes", []int{0, 0, 0, 0, 0, 0}, []uint64{7, 7, 7, 7, 7, 7}, false},
		{"nothing reaches it", []int{1, 2, 2, 3, 3, 3}, []uint64{7, 7, 7, 7, 7, 7}, true},
		{"after a commit", []int{1, 2, 2, 3, 3, 3}, []uint64{8, 8, 8, 8, 8, 8}, false}, // one second less
		{"it is slow", []int{1, 1, 1, 1, 1, 1}, []uint64{7, 7, 7, 8, 8, 8}, false},
		{"a commit now and then that changes nothing", []int{1, 1, 1, 0, 1, 1}, []uint64{7, 7, 7, 7, 7, 7}, false},
	} {
		pm := &postmaster{flushed: 7}
		for i := range c.waiting {
			at := time.Duration(i) * time.Second
			pm.recordDiskProgress(Probe{At: at, DiskWaiting: c.waiting[i], FlushLSN: c.flushed[i]}, at, 2*time.Second)
		}
		if got := pm.diskStall.hasReached(5 * time.Second); got != c.hung {
			t.Errorf("%s: hung %v after %v", c.name, got, pm.diskStall.total)
		}
	}
}

func TestSubscribe(t *testing.T) {
	w := New(Config{})
	ch, cancel := w.Subscribe()
	other, cancelOther := w.Subscribe()
	defer cancelOther()
	for i := range 10 {
		w.publish(Probe{Kind: Primary, PID: i + 1})
	}
	for _, c := range []<-chan Probe{ch, other} {
		if p := <-c; p.PID != 10 {
			t.Errorf("a slow reader gets %+v, want the newest", p)
		}
	}
	cancel()
	cancel()
	w.publish(Probe{Kind: Gone})
	if p, ok := <-ch; ok {
		t.Errorf("after the end of the subscription: %+v", p)
	}
	if p := <-other; p.Kind != Gone {
		t.Errorf("the other subscriber gets %+v", p)
	}
}
