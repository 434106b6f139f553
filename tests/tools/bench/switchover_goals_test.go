package main

import (
	"slices"
	"strings"
	"testing"

	"pgha/tests/kit/clients"
)

func TestSwitchoverGoals(t *testing.T) {
	r := results{
		Runs: slices.Concat(runsWithGaps("pgha", switchoverRow, 500), runsWithGaps(tunedSystem, switchoverRow, 1000)),
		Costs: []Cost{
			{System: "pgha", Metric: figureDowntime, Subject: idleSwitchover, Value: 0.8},
			{System: tunedSystem, Metric: figureDowntime, Subject: idleSwitchover, Value: 4},
		},
	}
	for _, outlier := range []Millis{600, 600, 5000} {
		r.ClientRuns = append(r.ClientRuns, ClientRun{Row: clientsDirect, Gaps: map[string]Millis{
			clientKey(comparedClient, clients.Floating, eventSwitchover): outlier,
			clientKey(comparedClient, clients.HostList, eventSwitchover): 900,
		}})
	}
	got := r.switchoverTable()
	for _, want := range []string{"| 0.50 | at most 0.25: **missed** |", "0.80 s ÷ 4.00 s | 0.20 | at most 0.25 |", "| 1.80 | at most 2 |"} {
		if !strings.Contains(got, want) {
			t.Errorf("the table lacks %q:%s", want, got)
		}
	}
	if strings.Contains(got, "recovery") {
		t.Errorf("a ratio without measurements is shown:%s", got)
	}
}
