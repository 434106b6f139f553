package main

import (
	"strings"
	"testing"
)

func TestGuarantees(t *testing.T) {
	idle := func(run Run) results {
		run.System = "pgha"
		return results{Runs: []Run{run}}
	}
	for _, c := range []struct {
		results results
		want    string
	}{
		{idle(Run{Row: "power-off", Gap: 17000, Errors: 5}), ""},
		{idle(Run{Row: "nothing", Lost: 1}), "lost commits"},
		{idle(Run{Row: "partition", SplitBrain: 1}), "split-brain"},
		{idle(Run{Row: "partition", Broken: "no primary"}), "no recovery"},
		{idle(Run{Row: "switchover", Errors: 1}), "clients saw errors"},
		{results{Costs: []Cost{{System: "pgha", Metric: figureLost, Subject: busyPowerOff, Value: 1}}}, "lost commits"},
		{results{ClientRuns: []ClientRun{{Row: clientsPooled, WrongCopies: []string{"rails"}}}}, "changed values"},
	} {
		err := c.results.checkGuarantees()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
