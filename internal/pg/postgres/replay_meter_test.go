package postgres

import (
	"testing"
	"time"
)

func TestReplayMeter(t *testing.T) {
	// A phase lasts some seconds, in each of which WAL arrives and at most replay bytes are replayed.
	type phase struct{ seconds, receive, replay uint64 }
	for name, c := range map[string]struct {
		phases        []phase
		lag, estimate time.Duration // in seconds: the highest lag, and the final estimate for 1000 bytes
	}{
		"idle":                    {phases: []phase{{3600, 0, 100}}},
		"write after an hour":     {phases: []phase{{3600, 0, 100}, {1, 150, 0}, {9, 0, 100}}},
		"incomplete record":       {phases: []phase{{1, 50, 10}, {3600, 0, 0}, {1, 100, 100}}},
		"always a second behind":  {phases: []phase{{1, 100, 0}, {600, 100, 100}}},
		"stuck":                   {phases: []phase{{600, 100, 0}}},
		"fast after a reader":     {phases: []phase{{600, 100, 0}, {9, 100, 30000}}},
		"short burst":             {phases: []phase{{1, 900, 0}, {60, 0, 100}}, estimate: 10},
		"burst an hour ago":       {phases: []phase{{1, 900, 0}, {3700, 0, 100}}},
		"slow after a burst":      {phases: []phase{{1, 7100, 0}, {99, 0, 100}}, lag: 60, estimate: 10},
		"slower than the primary": {phases: []phase{{40, 200, 100}}, lag: 40, estimate: 10},
		"switched segment":        {phases: []phase{{40, 200, 100}, {1, 900, 900}, {2, 200, 100}}, lag: 42, estimate: 10},
	} {
		var meter ReplayMeter
		var highest time.Duration
		p := Probe{Kind: Recovery, PID: 1, ReceivedLSN: 1, ReplayedLSN: 1}
		meter.Add(p)
		for _, phase := range c.phases {
			for range phase.seconds {
				p.At += time.Second
				p.ReceivedLSN += phase.receive
				p.ReplayedLSN = min(p.ReceivedLSN, p.ReplayedLSN+phase.replay)
				meter.Add(p)
				highest = max(highest, meter.Lag())
			}
		}
		if highest/time.Second != c.lag || meter.Estimate(1000)/time.Second != c.estimate {
			t.Errorf("%s: lag %s and estimate %s, want %d s and %d s", name, highest, meter.Estimate(1000), c.lag, c.estimate)
		}
		p.PID++
		meter.Add(p)
		if meter.Lag() != 0 {
			t.Errorf("%s: the lag has outlived a restart", name)
		}
	}
}
