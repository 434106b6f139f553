package main

import (
	"strings"
	"testing"

	"pgha/tests/kit/clients"
)

func TestHeadlines(t *testing.T) {
	idle := func(system, row string, gaps ...Millis) (r results) {
		for _, gap := range gaps {
			r.Runs = append(r.Runs, Run{System: system, Row: row, Gap: gap})
		}
		return r
	}
	powerOff := func(gaps ...Millis) results { return idle("pgha", "power-off", gaps...) }
	busy := func(seconds float64) results {
		return results{Costs: []Cost{{System: "pgha", Metric: figureDowntime, Subject: busySwitchover, Value: seconds}}}
	}
	client := func(row string, route clients.Route, gap Millis) results {
		return results{ClientRuns: []ClientRun{{Row: row, Gaps: map[string]Millis{clientKey(comparedClient, route, eventPrimary): gap}}}}
	}
	for _, c := range []struct {
		name     string
		measured results
		missed   bool
	}{
		{"nothing measured", results{}, false},
		{"at the goal", busy(1), false},
		{"above the goal", busy(1.1), true},
		{"slow median", powerOff(2500, 3600, 3600), true},
		{"one very slow run", powerOff(2500, 2500, 7000), true},
		{"instant waits for the lease", idle("pgha", "partition-instant", 2500), true},
		{"slow packages", idle("stock", "power-off", 30000), false},
		{"no headline", idle("pgha", "nothing", 900), false},
		{"slow floating address", client(clientsDirect, clients.Floating, 4300), true},
		{"slow driver", client(clientsPooled, clients.Floating, 12100), true},
		{"driver with a list", client(clientsPooled, clients.HostList, 16000), false},
	} {
		if text := c.measured.headlineTable(); strings.Contains(text, "**missed**") != c.missed {
			t.Errorf("%s: want missed = %t in %s", c.name, c.missed, text)
		}
	}
}
