package programs

import (
	"testing"
	"time"
)

func TestDecideStarved(t *testing.T) {
	const interval = 250 * time.Millisecond
	for _, c := range []struct {
		name    string
		states  string        // one for each sample, as ps shows them
		cpu     time.Duration // used in each interval
		starved bool
	}{
		{name: "not sampled"},
		{name: "blocked", states: "SSSSSSSSSSS"},
		{name: "stopped", states: "TTTTTTTTTTT"},
		{name: "blocked, but answers a health check", states: "SSSSRSSSSSS", cpu: interval / 100},
		{name: "in an endless loop", states: "RRRRRRRRRRR", cpu: interval * 9 / 10},
		{name: "sampled too briefly", states: "RRRR"},
		{name: "gets no CPU", states: "RRRRR", starved: true},
		{name: "gets a tenth of a CPU", states: "RRRRRRRRRRR", cpu: interval / 10, starved: true},
		{name: "waits for a CPU and for PostgreSQL in turn", states: "SRSSRSSSRSS", cpu: interval / 50, starved: true},
		{name: "blocked while children's CPU time drops out", states: "SSSSSSSSSSS", cpu: -interval},
	} {
		var samples []demandSample
		var sample demandSample
		for _, state := range c.states {
			sample.at = sample.at.Add(interval)
			sample.CPU += c.cpu
			sample.Runnable = state == 'R'
			samples = append(samples, sample)
		}
		if got := decideStarved(samples); got != c.starved {
			t.Errorf("%s: starved is %t, want %t", c.name, got, c.starved)
		}
	}
}
