package main

import (
	"strings"
	"testing"
)

func TestCloudGoals(t *testing.T) {
	r := results{Costs: []Cost{
		{System: "pgha", Subject: cloudPowerOff, Metric: figureDowntime, Value: 6},
		{System: tunedSystem, Subject: cloudPowerOff, Metric: figureDowntime, Value: 20},
		{System: "pgha", Subject: cloudPowerOff, Metric: figureLost, Value: 1},
		{System: "pgha", Subject: cloudSwitchover, Metric: figureRedundant, Value: 15},
		{System: "pgha", Subject: cloudCopy, Metric: bulkJoin.name + unitRate, Value: 79},
	}}
	for _, want := range []string{"it is 0.30: **missed** |", "at most 15 s |", "at least 80 MB/s: **missed** |"} {
		if got := r.render(); !strings.Contains(got, want) {
			t.Errorf("%q is not in %s", want, got)
		}
	}
	if r.checkCloudSafety() == nil {
		t.Error("a lost commit is accepted")
	}
}

func TestSteadyRate(t *testing.T) {
	samples := []writeSample{{5, 0}, {6, 100}, {10, 500}, {16, 900}, {60, 1000}}
	if got := steadyRate(samples, 1000); got != 80 {
		t.Errorf("the rate is %g", got)
	}
	if got := steadyRate(samples[:3], 1000); got != 0 {
		t.Errorf("the rate of half a copy is %g", got)
	}
}
