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
		name                string
		published, measured results
		missed, regressed   bool
	}{
		{"nothing measured", busy(0.5), results{}, false, false},
		{"nothing published", results{}, busy(3), true, false},
		{"slower, but at the goal", busy(0.5), busy(1), false, false},
		{"a new miss", busy(0.5), busy(1.1), true, true},
		{"a published miss", busy(1.2), busy(1.3), true, false},
		{"a published miss grows", busy(1.2), busy(1.8), true, true},
		{"slow median", powerOff(2500), powerOff(2500, 3600, 3600), true, true},
		{"one very slow run", powerOff(2500), powerOff(2500, 2500, 7000), true, true},
		{"instant waits for the lease", idle("pgha", "partition-instant", 900), idle("pgha", "partition-instant", 2500), true, true},
		{"slow packages", idle("stock", "power-off", 3000), idle("stock", "power-off", 30000), false, false},
		{"no headline", idle("pgha", "nothing", 90), idle("pgha", "nothing", 900), false, false},
		{"slow floating address", client(clientsDirect, clients.Floating, 3000), client(clientsDirect, clients.Floating, 4300), true, true},
		{"slow driver", client(clientsPooled, clients.Floating, 3000), client(clientsPooled, clients.Floating, 12100), true, true},
		{"driver with a list", client(clientsPooled, clients.HostList, 8000), client(clientsPooled, clients.HostList, 16000), false, false},
	} {
		if text := c.measured.headlineTable(); strings.Contains(text, "**missed**") != c.missed {
			t.Errorf("%s: want missed = %t in %s", c.name, c.missed, text)
		}
		if err := c.measured.checkRegressions(c.published); (err != nil) != c.regressed {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}
