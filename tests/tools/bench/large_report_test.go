package main

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"pgha/tests/kit/must"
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

func TestRowsWithoutReferenceKeepNoProgress(t *testing.T) {
	p := &progress{dir: t.TempDir(), results: results{Costs: []Cost{{System: "pgha", Subject: cloudCopy}}}}
	published := results{Runs: []Run{{On: "another build"}}}
	must.Succeed(t, p.publish(options{runs: 1}, published, true, nil))
	if _, err := os.Stat(p.dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the same command would print the old results again: %v", err)
	}
}

func TestStressRefusesProfileWithoutColumn(t *testing.T) {
	t.Setenv("PGHA_BIN", "pgha")
	t.Setenv("ROWS", stressRow)
	t.Setenv("PROFILE", "wide")
	if _, err := readOptions(t.Context()); err == nil || !strings.Contains(err.Error(), "choose from fast") {
		t.Errorf("got %v", err)
	}
}
