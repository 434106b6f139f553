package main

import (
	"slices"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

func TestRegressions(t *testing.T) {
	published, err := loadResults(fromRoot(resultsDir))
	must.Succeed(t, err)
	must.Succeed(t, published.checkGuarantees())
	must.Succeed(t, results{}.checkRegressions(published))
	must.Succeed(t, published.checkRegressions(results{}))
	for _, c := range []struct {
		metric string
		factor float64
		want   string
	}{
		{costRatio, 0.9, ""}, {costRatio, 2, ""}, {costRatio, 0.8, "default: reads, 8 clients"},
		{costHostCPU, 1.1, ""}, {costHostCPU, 1.3, "idle CPU"},
		{figureBackup, 0.8, ""}, {figureBackup, 0.6, "pgha backup now"},
		{figureDowntime, 1.5, busySwitchover},
	} {
		measured := results{Costs: slices.Clone(published.Costs)}
		for i, cost := range measured.Costs {
			if cost.System == "pgha" && cost.Metric == c.metric {
				measured.Costs[i].Value *= c.factor
			}
		}
		err := measured.checkRegressions(published)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestOnlyRatiosOfDowntimesRegress(t *testing.T) {
	measure := func(own, tuned Millis) results {
		return results{Runs: []Run{{System: "pgha", Row: "switchover", Gap: own}, {System: tunedSystem, Row: "switchover", Gap: tuned}}}
	}
	published := measure(600, 1500)
	must.Succeed(t, measure(1800, 4500).checkRegressions(published)) // a slower machine
	if err := measure(900, 1500).checkRegressions(published); err == nil || !strings.Contains(err.Error(), "switchover") {
		t.Errorf("got %v, want a regression of the switchover", err)
	}
}
