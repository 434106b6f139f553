package main

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/suites/faults"
)

// fromRoot resolves a path relative to the module root.
func fromRoot(file string) string { return filepath.Join("..", "..", "..", file) }

var update = flag.Bool("update", false, "write the page and the plot from the results")

func TestPageWithoutResults(t *testing.T) {
	page, err := os.ReadFile(fromRoot(pageFile))
	if err != nil {
		t.Fatal(err)
	}
	var r results
	page, err = r.fillPage(page)
	if n := bytes.Count(page, []byte("has not been measured")); err != nil || n != len(r.parts()) {
		t.Errorf("%d of %d parts say that they have no results: %v", n, len(r.parts()), err)
	}
}

func TestPageMatchesResults(t *testing.T) {
	t.Chdir(fromRoot("."))
	r, err := loadResults(resultsDir)
	if err == nil && *update {
		err = r.write()
	}
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(pageFile)
	if err != nil {
		t.Fatal(err)
	}
	want, err := r.fillPage(page)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), string(page)); d != "" {
		t.Errorf("%s is not what the results say (-want +got):\n%s", pageFile, d)
	}
	if len(r.Runs) == 0 {
		t.Fatal("the results have no runs, so the plot cannot be checked")
	}
	svg, err := r.plot()
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(plotFile)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, svg) {
		t.Errorf("%s is not what the results say: write it anew with -update", plotFile)
	}
}

func runsWithGaps(system, row string, gaps ...Millis) []Run {
	var runs []Run
	for _, g := range gaps {
		runs = append(runs, Run{System: system, Row: row, Gap: g})
	}
	return runs
}

func TestGoals(t *testing.T) {
	slow := runsWithGaps("pgha", "power-off", 3100, 2900, 6100)
	slow[0].Phases = &Phases{Detect: 500, Fence: 2200, Admit: 10, Promote: 300, Route: 50}
	withErrors := runsWithGaps("pgha", "switchover", 400, 300, 300)
	withErrors[1].Errors = 2
	moved := runsWithGaps("pgha", "patroni-hung", 100, 100)
	moved[1].Moved = true
	for _, c := range []struct {
		runs []Run
		want string
	}{
		{runsWithGaps("pgha", "power-off", 2900, 2800, 5900), ""},
		{slow, "the median exceeds 3.00 s; the maximum exceeds 6.00 s"},
		{slow, "| 0.50 s | 2.20 s | 0.01 s | 0.30 s | 0.05 s |"},
		{withErrors, "clients saw up to 2 errors"},
		{moved, "there was a failover"},
		{append(runsWithGaps("pgha", "partition", 3000), runsWithGaps("stock", "partition", 2000)...),
			"**Goal missed** (network partition of the primary): the packages recover in 2.00 s"},
		{slices.Concat(runsWithGaps("pgha", "switchover", 700), runsWithGaps("stock", "switchover", 5000),
			runsWithGaps(tunedSystem, "switchover", 400)), "the packages recover in 0.40 s"},
		{append(runsWithGaps("pgha", "witness-lost", 140), runsWithGaps("stock", "witness-lost", 90)...), ""},
	} {
		r := results{Runs: c.runs}
		if got := r.outageNotes() + r.phaseTable(); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: want %q, got:\n%s", c.runs[0].Row, c.want, got)
		}
	}
}

func TestOutages(t *testing.T) {
	r := results{Runs: append(runsWithGaps("pgha", "partition", 3000, 2000, 2500, 2400), runsWithGaps("stock", "partition", 40000)...)}
	r.Runs[1].Lost, r.Runs[4].SplitBrain = 3, 7000
	got := r.outageTable()
	for _, want := range []string{
		"| **pgha** | 4 | 2.45 s (2.00–3.00) | 0 (0–0) | 0 (0–3) writes lost |",
		"| packages | 1 | 40.00 s | 0 | split-brain for 7.00 s |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("it lacks %s:\n%s", want, got)
		}
	}
}

func TestSplitBrainDuration(t *testing.T) {
	op := func(server string, timeline int, at time.Duration) faults.Op {
		return faults.Op{Server: server, Timeline: timeline, Invoke: at, Return: at + 1, Outcome: faults.Acknowledged}
	}
	for _, c := range []struct {
		name string
		ops  []faults.Op
		want time.Duration
	}{
		{"one after the other, and back",
			[]faults.Op{op("n1", 1, 10), op("n1", 1, 20), op("n2", 2, 30), op("n2", 2, 40), op("n1", 3, 50)}, 0},
		{"the old one goes on",
			[]faults.Op{op("n1", 1, 10), op("n2", 2, 30), op("n1", 1, 40), op("n2", 2, 50), op("n1", 1, 70), op("n2", 2, 90)}, 39},
		{"on one timeline", []faults.Op{op("n1", 1, 10), op("n2", 1, 20), op("n1", 1, 30), op("n2", 1, 40)}, 9},
	} {
		if got := splitBrainDuration(c.ops); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func TestEvaluate(t *testing.T) {
	op := func(id int64, client string, at time.Duration, server string, outcome faults.Outcome) faults.Op {
		o := faults.Op{Client: client, Routed: true, ID: id, Kind: faults.Append, Invoke: at - 1,
			Return: at, Outcome: outcome, Server: server, Timeline: 1}
		if server == "n2" {
			o.Timeline = 2
		}
		if outcome != faults.Acknowledged {
			o.Server, o.Timeline, o.Err = "", 0, "failed to connect: refused"
		}
		return o
	}
	const s = time.Second
	ops := []faults.Op{
		op(1, "n1 visitor 1", 1*s, "n1", faults.Acknowledged), op(2, "n2 visitor 1", 2*s, "", faults.Refused),
		op(3, "n1 visitor 1", 3*s, "", faults.Refused),
		op(4, "n2 visitor 1", 5*s, "n2", faults.Acknowledged), op(5, "n1 visitor 1", 8*s, "n2", faults.Acknowledged),
	}
	have := map[int64]bool{1: true, 4: true}
	for _, c := range []struct {
		name string
		row  scenario
		want Run
	}{
		{"all clients", scenario{}, Run{Gap: 4000, Errors: 2, Lost: 1, Moved: true}},
		{"the primary's host is away", scenario{primaryUnreachable: true}, Run{Gap: 4000, Errors: 1, Lost: 1, Moved: true}},
		{"through the primary's host", scenario{viaPrimaryOnly: true}, Run{Gap: 7000, Errors: 1, Lost: 1, Moved: true}},
	} {
		var got Run
		got.evaluate(c.row, "n1", ops, have, s, 9*s)
		got.Kinds = nil
		if d := cmp.Diff(c.want, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, d)
		}
	}
}

func TestStressTable(t *testing.T) {
	newResult := func(profile, row string, gap Millis, a Alarms) Stress {
		return Stress{Run{System: stressPrefix + profile, Row: row, Gap: gap}, a}
	}
	r := results{Stresses: []Stress{
		newResult("fast", "etcd-stalled", 300, Alarms{}),
		newResult("steady", "etcd-stalled", 4000, Alarms{Promotions: 1, GateClosures: 2}),
		newResult("fast", "all-etcd-stalled", 5000, Alarms{Promotions: 1}),
	}}
	r.Stresses[0].Lost, r.Stresses[0].SplitBrain, r.Stresses[2].Broken = 2, 100, "it hangs"
	got := r.stressTable()
	for _, want := range []string{
		"3 times for 3 s | none; 0.30 s; **2 writes lost**; **split-brain** for 0.10 s | – | failover, 2× fenced; 4.00 s |\n",
		"3 times for 3 s | **no recovery** within 4m0s | – | – |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("it lacks %q:\n%s", want, got)
		}
	}
	if n := strings.Count(got, "|\n"); n != 4 {
		t.Errorf("%d lines, want the head and what was measured:\n%s", n, got)
	}
}

func TestScenariosAreCompleteAndUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range stresses {
		if seen[s.name] || s.name == "" || s.title == "" || s.inject == nil {
			t.Errorf("stress %q is not whole, or not the only one of its name", s.name)
		}
		seen[s.name] = true
	}
	for _, f := range scenarios {
		if seen[f.name] || f.name == "" || f.title == "" || f.goal == 0 || f.inject == nil {
			t.Errorf("row %q is not whole, or not the only one of its name", f.name)
		}
		seen[f.name] = true
	}
}

func TestPlot(t *testing.T) {
	r := results{Runs: append(runsWithGaps("pgha", "switchover", 400, 5), runsWithGaps("stock", "switchover", 6300)...)}
	svg, err := r.plot()
	if err != nil {
		t.Fatal(err)
	}
	if text := string(svg); !strings.Contains(text, "<svg") || !strings.Contains(text, "planned switchover") {
		t.Errorf("the plot is %.200s", text)
	}
	again, err := r.plot()
	if err != nil || !bytes.Equal(svg, again) {
		t.Errorf("the same results give another plot: %v", err)
	}
}

func TestProgressAndPublish(t *testing.T) {
	page, err := os.ReadFile(fromRoot(pageFile))
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	if err := os.MkdirAll(filepath.Dir(pageFile), 0o755); err != nil {
		t.Fatal(err)
	}
	for file, text := range map[string][]byte{pageFile: page, "pgha": []byte("the program")} {
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// Earlier results are replaced only for the same scenario.
	old := results{
		Runs:     append(runsWithGaps("pgha", "power-off", 2800), runsWithGaps("pgha", "switchover", 9900)...),
		Stresses: []Stress{{Run{System: stressPrefix + "fast", Row: "starved"}, Alarms{Promotions: 1}}},
	}
	for _, r := range []results{{Stresses: old.Stresses}, old} { // the first has nothing to draw
		if err := r.write(); err != nil {
			t.Fatal(err)
		}
	}
	o := options{bin: "pgha", scenarios: scenarios[:1], runs: minRuns}
	for _, r := range runsWithGaps("pgha", "switchover", 400, 500, 600) {
		p, err := loadProgress(o) // simulates an interruption after each run
		if err != nil {
			t.Fatal(err)
		}
		if err := p.add(r); err != nil {
			t.Fatal(err)
		}
	}
	p, err := loadProgress(o)
	if err != nil {
		t.Fatal(err)
	}
	otherBuild := o
	otherBuild.environment = "another build"
	if err := p.publish(otherBuild, old, true, nil); err != nil {
		t.Fatal(err)
	}
	if r, err := loadResults(resultsDir); err != nil || len(r.Runs) != len(old.Runs) {
		t.Errorf("another build has changed the results to %d runs: %v", len(r.Runs), err)
	}
	if p, err = loadProgress(o); err != nil || len(p.Runs) != minRuns {
		t.Fatalf("results that were not written are not kept: %v", err)
	}
	if err := p.publish(o, old, true, nil); err != nil {
		t.Fatal(err)
	}
	r, err := loadResults(resultsDir)
	if err != nil {
		t.Fatal(err)
	}
	if got := gaps(r.runsFor("pgha", "switchover")).summary(" s", formatSeconds); got != "0.50 s (0.40–0.60)" || len(r.Runs) != 4 {
		t.Errorf("%d runs are kept, switchovers of %s", len(r.Runs), got)
	}
	if s := r.stressResult(stressPrefix+"fast", "starved"); s == nil || s.Promotions != 1 {
		t.Errorf("of a stress is kept: %v", s)
	}
	if text, err := os.ReadFile(pageFile); err != nil || !strings.Contains(string(text), "0.50 s (0.40–0.60)") {
		t.Errorf("the page does not have it: %v\n%s", err, text)
	}
	if p, err = loadProgress(o); err != nil || len(p.Runs) != 0 {
		t.Errorf("a measurement that is done goes on with %d runs: %v", len(p.Runs), err)
	}
}

func TestScaleSection(t *testing.T) {
	plain, pooled := scaleSteps[0], scaleSteps[1]
	r := results{ScaleRuns: []ScaleRun{
		{plain.name, Run{Row: "switchover", Gap: 400, Rate: 333, Busy: 0.8, ClosedSessions: 1000}},
		{plain.name, Run{Row: "power-off", Gap: 3000, Errors: 4, Rate: 331, Busy: 0.82}},
		{pooled.name, Run{Row: "switchover", Gap: 500, Rate: 120, Busy: 1, Broken: "no primary"}},
	}}
	got := r.scaleSection()
	for _, want := range []string{
		"| 333 | 332 (331–333) | 81 % | 2 | 0.40 s | 0; sessions closed: 1000 | 3.00 s | 4 |\n",
		"with the pooler | 333 | 120 | 100 % | 1 | **no recovery** | 0 | – | – |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("it lacks %q:\n%s", want, got)
		}
	}
	if pending := (&progress{results: r}).pendingScaleTasks(options{scaleSteps: scaleSteps, runs: 1}); len(pending) != 1 {
		t.Errorf("%d runs are pending, want the pooled power-off only", len(pending))
	}
}
