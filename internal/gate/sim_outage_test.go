package gate

import (
	"slices"
	"testing"
	"time"
)

// TestOutage: when the primary's host loses its power and nothing else is wrong, the
// next owner follows in less than a second with the profile instant.
func TestOutage(t *testing.T) {
	for _, tc := range []struct {
		profile      string
		median, most time.Duration // of 19 in 20
	}{{"instant", 900 * ms, 1000 * ms}, {"fast", 2700 * ms, 5000 * ms}} {
		var all []time.Duration
		for seed := uint64(1); len(all) < 100; seed++ {
			w := newWorld(seed, 0, false)
			if w.t.Contact == 0 || len(w.data) != 2 || !w.etcd.synchronous || w.etcd.rec == nil || slices.ContainsFunc(w.hosts, func(h *host) bool { return h.old }) {
				continue
			}
			w.t = TimersOf(tc.profile)
			for _, h := range w.data {
				h.pgha.m.SetTimers(w.t)
			}
			for _, h := range w.hosts {
				h.heart.few = 0
			}
			for _, f := range w.faults {
				f.done = true
			}
			w.etcd.head = 2 // pgha keeps it off the primary's host
			w.run(9*time.Second + w.between(0, time.Second))
			if !w.data[0].open || len(w.etcd.sync.Standbys) == 0 {
				continue
			}
			off := w.now
			w.data[0].powerOff(time.Minute)
			for w.bad == "" && w.etcd.rec.Owner == "a" && w.now < off+20*time.Second {
				w.run(w.todo[0].at)
			}
			if w.bad != "" {
				reportBroken(t, failure{seed, w.bad}, "")
			}
			all = append(all, w.now-off)
		}
		slices.Sort(all)
		t.Logf("%s: another owner after %s, after %s in 19 of 20 cases", tc.profile, all[50].Round(ms), all[95].Round(ms))
		if all[50] > tc.median || all[95] > tc.most {
			t.Errorf("%s: it takes longer than %s, or than %s in one of 20 cases", tc.profile, tc.median, tc.most)
		}
	}
}
