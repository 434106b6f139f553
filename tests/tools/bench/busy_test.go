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

func TestBusySectionMarksMissedGoals(t *testing.T) {
	var r results
	for ref, value := range map[figureRef]float64{
		ofPgha(idleSwitchover, figureDowntime): 0.4, ofPgha(busySwitchover, figureDowntime): 0.8,
		ofTuned(busySwitchover, figureDowntime): 8, ofTuned(busySwitchover, figureLost): 3,
	} {
		r.Costs = append(r.Costs, Cost{System: ref.system, Subject: ref.row, Metric: ref.figure, Value: value})
	}
	got := r.busySection()
	for _, want := range []string{"| 2.00 | at most 1.5: **missed** |", "| 0.10 | – |", "3 writes lost"} {
		if !strings.Contains(got, want) {
			t.Errorf("missing %q in:\n%s", want, got)
		}
	}
	if strings.Contains(got, "backlog") {
		t.Errorf("a ratio without measurements is shown:\n%s", got)
	}
}
