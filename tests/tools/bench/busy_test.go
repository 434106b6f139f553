package main

import (
	"strings"
	"testing"
	"time"
)

func TestThroughputRestored(t *testing.T) {
	acks := []time.Duration{0, time.Second, 2 * time.Second}
	if at, ok := throughputRestored(acks, 10); ok {
		t.Errorf("one write per second counts as restored at %s", at)
	}
	for i := range 9 {
		acks = append(acks, 3*time.Second+time.Duration(i)*100*time.Millisecond)
	}
	if at, ok := throughputRestored(acks, 10); !ok || at != 3*time.Second {
		t.Errorf("restored at %s, %v; want 3s", at, ok)
	}
}

func TestSharedPagesMustBeTheSamePages(t *testing.T) {
	hot := residency{"1": {1, 1, 0, 1}, "2": {1}}
	if got := hot.sharedMB(residency{"1": {1, 0, 1}, "3": {1}}) / hot.sharedMB(hot); got != 0.25 {
		t.Errorf("the share is %v, want 0.25", got)
	}
}

func TestBusySectionMarksMissedTargets(t *testing.T) {
	var r results
	for ref, value := range map[figureRef]float64{
		ofPgha(idleSwitchover, figureDowntime): 0.4, ofPgha(busySwitchover, figureDowntime): 0.8,
		ofStock(busySwitchover, figureDowntime): 8, ofStock(busySwitchover, figureLost): 3,
		ofPgha(busyCache, figureSharedMB): 50, ofPgha(busyCache, figureCachedMB): 100,
	} {
		r.Costs = append(r.Costs, Cost{System: ref.system, Subject: ref.row, Metric: ref.figure, Value: value})
	}
	got := r.busySection()
	for _, want := range []string{"| 2.00 | ≤ 1.5, **missed** |", "| 0.10 | ≤ 0.15 |", "| 0.50 | ≥ 0.9, **missed** |", "3 writes lost"} {
		if !strings.Contains(got, want) {
			t.Errorf("missing %q in:\n%s", want, got)
		}
	}
	if strings.Contains(got, "bulk load") {
		t.Errorf("a ratio without measurements is shown:\n%s", got)
	}
}
