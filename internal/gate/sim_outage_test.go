package gate

import (
	"slices"
	"testing"
	"time"
)

// With the "instant" profile and no other fault, a new owner takes over within a second of the primary's power loss.
func TestFailoverTimeAfterPowerLoss(t *testing.T) {
	for _, tc := range []struct {
		profile     string
		median, p95 time.Duration
	}{{"instant", 900 * ms, 1000 * ms}, {"fast", 2700 * ms, 5000 * ms}} {
		var durations []time.Duration
		for seed := uint64(1); len(durations) < 100; seed++ {
			w := newWorld(seed, 0, false)
			if w.timers.HeartbeatTTL == 0 || len(w.data) != 2 || !w.etcd.synchronous || w.etcd.rec == nil ||
				slices.ContainsFunc(w.hosts, func(h *host) bool { return h.oldVersion }) {
				continue
			}
			w.timers = TimersFor(tc.profile)
			for _, h := range w.data {
				h.pgha.m.SetTimers(w.timers)
			}
			for _, h := range w.hosts {
				h.heartbeat.dropPeerPeriod = 0
			}
			for _, f := range w.faults {
				f.done = true
			}
			w.etcd.raftLeader = 2 // pgha keeps it off the primary's host
			w.run(9*time.Second + w.between(0, time.Second))
			if !w.data[0].open || len(w.etcd.sync.Standbys) == 0 {
				continue
			}
			poweredOffAt := w.now
			w.data[0].powerOff(time.Minute)
			for w.violation == "" && w.etcd.rec.Owner == "a" && w.now < poweredOffAt+20*time.Second {
				w.run(w.queue[0].at)
			}
			if w.violation != "" {
				reportViolation(t, failure{seed, w.violation}, "")
			}
			durations = append(durations, w.now-poweredOffAt)
		}
		slices.Sort(durations)
		t.Logf("%s: another owner after %s, after %s in 19 of 20 cases", tc.profile, durations[50].Round(ms), durations[95].Round(ms))
		if durations[50] > tc.median || durations[95] > tc.p95 {
			t.Errorf("%s: it takes longer than %s, or than %s in one of 20 cases", tc.profile, tc.median, tc.p95)
		}
	}
}
