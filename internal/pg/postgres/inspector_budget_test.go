package postgres

import (
	"testing"
	"time"
)

func TestRevisitBudget(t *testing.T) {
	for _, c := range []struct {
		name            string
		interval, visit time.Duration
		perMinute       int
	}{
		{"quick visits", 20 * time.Second, time.Millisecond, 60},
		{"frequent passes", time.Second, time.Millisecond, 60},
		{"slow visits", 4 * time.Second, 2 * time.Second, 3},
	} {
		budget, start, visits := newRevisitBudget(), time.Now(), 0
		for elapsed := time.Duration(0); elapsed < time.Hour; elapsed += c.interval {
			budget.refill(start.Add(elapsed))
			for budget.left > 0 {
				budget.spend(c.visit)
				visits++
			}
		}
		if got := visits / 60; got != c.perMinute {
			t.Errorf("%s: %d visits in a minute, want %d", c.name, got, c.perMinute)
		}
	}
}
