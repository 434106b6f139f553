package main

import (
	"strings"
	"testing"

	"pgha/tests/clients"
)

func TestCheckHeadlines(t *testing.T) {
	idle := func(system, row string, gaps ...Millis) (r results) {
		for _, gap := range gaps {
			r.Runs = append(r.Runs, Run{System: system, Row: row, Gap: gap})
		}
		return r
	}
	damaged := func(run Run) results {
		run.System = "pgha"
		return results{Runs: []Run{run}}
	}
	busy := func(figure string, value float64) results {
		return results{Costs: []Cost{{System: "pgha", Metric: figure, Subject: busyPowerOff, Value: value}}}
	}
	client := func(row string, route clients.Route, gap Millis) results {
		return results{ClientRuns: []ClientRun{{Row: row, Gaps: map[string]Millis{clientKey(comparedClient, route, eventPrimary): gap}}}}
	}
	published, err := loadResults("results")
	if err != nil || len(published.Runs) == 0 {
		t.Fatalf("no published results: %v", err)
	}
	for _, c := range []struct {
		name          string
		results       results
		profile, want string
	}{
		{name: "nothing measured"},
		{name: "published results", results: published},
		{name: "median at the goal", results: idle("pgha", "power-off", 2500, 3000, 5000)},
		{name: "slow median", results: idle("pgha", "power-off", 2500, 3100, 3100), want: "power-off: the median exceeds 3.00 s"},
		{name: "one very slow run", results: idle("pgha", "power-off", 2500, 2500, 7000), want: "the maximum exceeds"},
		{name: "instant waits for the lease", results: idle("pgha", "partition-instant", 2500), want: "partition-instant"},
		{name: "slow packages", results: idle("stock", "power-off", 30000)},
		{name: "no headline", results: idle("pgha", "nothing", 900)},
		{name: "other profile", results: idle("pgha", "power-off", 17000), profile: "wide"},
		{name: "loss in another profile", results: damaged(Run{Row: "nothing", Lost: 1}), profile: "wide", want: "lost commits"},
		{name: "asynchronous loss", results: damaged(Run{Row: "patroni-hung-async", Lost: 1})},
		{name: "split-brain", results: damaged(Run{Row: "partition", SplitBrain: 1}), want: "split-brain"},
		{name: "broken cluster", results: damaged(Run{Row: "partition", Broken: "no primary"}), want: "no recovery"},
		{name: "slow when busy", results: busy(figureDowntime, 3.6), want: "exceeds 3.50 s"},
		{name: "loss when busy", results: busy(figureLost, 1), want: "lost commits"},
		{name: "slow floating address", results: client(clientsDirect, clients.Floating, 4100), want: "exceeds 4.00 s"},
		{name: "slow driver", results: client(clientsPooled, clients.Floating, 12100), want: "exceeds 12.00 s"},
		{name: "driver with a list", results: client(clientsPooled, clients.HostList, 16000)},
		{name: "slow driver on the packages", results: client(clientsStock, clients.HostList, 32000)},
	} {
		err := c.results.checkHeadlines(c.profile)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}
