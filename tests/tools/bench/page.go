package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/base/fsx"
)

// Each generated part of the page stands between these markers, below the text that gives its method.
const partBegin, partEnd = "<!-- make bench: %s -->\n", "<!-- end -->\n"

// String summarizes the run in a line.
func (r Run) String() string {
	s := fmt.Sprintf("%s s without a write, %d errors, %d lost", formatSeconds(float64(r.Gap)), r.Errors, r.Lost)
	for kind, n := range r.Kinds {
		s += fmt.Sprintf("; %d× %s", n, kind)
	}
	if r.SplitBrain > 0 {
		s += fmt.Sprintf("; split-brain for %s s", formatSeconds(float64(r.SplitBrain)))
	}
	if r.Broken != "" {
		s += "; no recovery: " + r.Broken
	}
	return s
}

// results holds all data from which the page is generated.
type results struct {
	Runs  []Run
	Costs []Cost

	Stresses   []Stress
	ScaleRuns  []ScaleRun
	ClientRuns []ClientRun
}

func loadResults(dir string) (r results, err error) {
	r.Runs, err = readLines[Run](filepath.Join(dir, runsFile))
	if err != nil {
		return r, err
	}
	r.Costs, err = readLines[Cost](filepath.Join(dir, costsFile))
	if err != nil {
		return r, err
	}
	r.Stresses, err = readLines[Stress](filepath.Join(dir, stressFile))
	if err != nil {
		return r, err
	}
	r.ClientRuns, err = readLines[ClientRun](filepath.Join(dir, clientsFile))
	if err != nil {
		return r, err
	}
	r.ScaleRuns, err = readLines[ScaleRun](filepath.Join(dir, scaleFile))
	return r, err
}

func (r results) runsFor(system, row string) []Run {
	return slices.DeleteFunc(slices.Clone(r.Runs), func(item Run) bool { return item.System != system || item.Row != row })
}

// sampleOf collects a figure from each run.
func sampleOf[T ~float64 | ~int](runs []Run, figure func(Run) T) sample {
	var values []T
	for _, r := range runs {
		values = append(values, figure(r))
	}
	return newSample(values)
}

func gaps(runs []Run) sample { return sampleOf(runs, func(r Run) Millis { return r.Gap }) }

// part is a generated part of the page.
type part struct{ name, text string }

func (r results) parts() []part {
	return []part{
		{"build", r.buildLine()}, {clientsRow, r.clientSection()}, {busyProfile, r.busySection()}, {idleCluster, r.outageSection()},
		{pathRow, r.pathSection()}, {pricePart, r.priceTable()}, {quietRow, r.quietSection()}, {costRow, r.costTable()},
		{stressRow, r.stressTable()}, {scaleRow, r.scaleSection()}, {ratesRow, r.rateTable()},
		{cloudGroup, r.cloudOutageTable()}, {headlinePart, r.headlineTable()},
		{switchoverPart, r.switchoverTable()},
	}
}

// fillPage replaces the generated parts of the page.
func (r results) fillPage(page []byte) ([]byte, error) {
	for _, p := range r.parts() {
		begin := fmt.Sprintf(partBegin, p.name)
		before, rest, hasBegin := bytes.Cut(page, []byte(begin))
		_, after, hasEnd := bytes.Cut(rest, []byte(partEnd))
		if !hasBegin || !hasEnd {
			return nil, fmt.Errorf("the page lacks the line %q or %q", strings.TrimSpace(begin), strings.TrimSpace(partEnd))
		}
		text := cmp.Or(strings.TrimSpace(p.text), "This part has not been measured.")
		page = slices.Concat(before, []byte(begin+"\n"+text+"\n\n"+partEnd), after)
	}
	return page, nil
}

// render formats the results as Markdown.
func (r results) render() (text string) {
	for _, p := range r.parts() {
		text += p.text
	}
	return text + r.unpublishedTables()
}

func (r results) outageSection() string {
	if len(r.Runs) == 0 {
		return ""
	}
	return fmt.Sprintf("\n%s%s\n![Downtime in each run](benchmarks/outages.svg)\n%s", r.outageTable(), r.outageNotes(), r.phaseTable())
}

// systemTitles are display names.
var systemTitles = map[string]string{"pgha": "**pgha**", "stock": "packages", tunedSystem: "tuned packages"}

// outageTable renders the effect of each fault on clients.
func (r results) outageTable() string {
	var b strings.Builder
	b.WriteString("| scenario | system | runs | downtime | errors | data loss, split-brain |\n|---|---|--:|--:|--:|---|\n")
	for _, f := range scenarios {
		title := f.title
		for _, system := range systemNames {
			runs := r.runsFor(system, f.name)
			if len(runs) == 0 {
				continue
			}
			fmt.Fprintf(&b, "| %s | %s | %d | %s | %s | %s |\n",
				title, systemTitles[system], len(runs), gaps(runs).summary(" s", formatSeconds),
				sampleOf(runs, func(r Run) int { return r.Errors }).summary("", formatInt), formatDamage(runs))
			title = ""
		}
	}
	return b.String()
}

// formatDamage describes lost commits and split-brain.
func formatDamage(runs []Run) string {
	var out []string
	if lost := sampleOf(runs, func(r Run) int { return r.Lost }); lost.max() > 0 {
		out = append(out, lost.summary("", formatInt)+" writes lost")
	}
	if splitBrain := sampleOf(runs, func(r Run) Millis { return r.SplitBrain }); splitBrain.max() > 0 {
		out = append(out, "split-brain for "+splitBrain.summary(" s", formatSeconds))
	}
	return cmp.Or(strings.Join(out, ", "), "none")
}

// fastestPackages returns a row's runs of the packages, with the timers that did better.
func (r results) fastestPackages(row string) []Run {
	stock, tuned := r.runsFor("stock", row), r.runsFor(tunedSystem, row)
	if len(stock) == 0 || len(tuned) > 0 && gaps(tuned).median() < gaps(stock).median() {
		return tuned
	}
	return stock
}

// missedGoals lists the goals that the runs miss, including being slower than the stock system.
func (s scenario) missedGoals(runs, stock []Run) []string {
	var missed []string
	took := gaps(runs)
	if goal := float64(s.goal.Milliseconds()); took.median() > goal {
		missed = append(missed, fmt.Sprintf("the median exceeds %s s", formatSeconds(goal)))
	}
	if limit := float64(s.maxGap.Milliseconds()); limit > 0 && took.max() > limit {
		missed = append(missed, fmt.Sprintf("the maximum exceeds %s s", formatSeconds(limit)))
	}
	if errors := sampleOf(runs, func(r Run) int { return r.Errors }); s.noErrors && errors.max() > 0 {
		missed = append(missed, fmt.Sprintf("clients saw up to %s errors", formatInt(errors.max())))
	}
	if s.noFailover && slices.ContainsFunc(runs, func(r Run) bool { return r.Moved }) {
		missed = append(missed, "there was a failover")
	}
	// Ignore differences below the interval between two client arrivals.
	resolution := clientInterval / defaultClients
	if s.viaPrimaryOnly {
		resolution *= 2 // only half of the clients count
	}
	if len(stock) > 0 &&
		max(gaps(stock).median()+float64(resolution.Milliseconds()), float64(noticeableGap.Milliseconds())) < took.median() {
		missed = append(missed, fmt.Sprintf("the packages recover in %s s", formatSeconds(gaps(stock).median())))
	}
	return missed
}

// phaseTable renders the failover phases of the faults that moved the primary.
func (r results) phaseTable() string {
	var rows strings.Builder
	for _, f := range scenarios {
		if runs := r.runsFor("pgha", f.name); slices.ContainsFunc(runs, func(r Run) bool { return r.Phases != nil }) {
			fmt.Fprintf(&rows, "| %s |%s\n", f.title, phaseCells(runs))
		}
	}
	return table("| failover phases of pgha | detect | fence | admit | promote | route |\n|---|--:|--:|--:|--:|--:|", rows.String())
}

// table puts a header above rows. It returns "" if there are no rows.
func table(header, rows string) string {
	if rows == "" {
		return ""
	}
	return "\n" + header + "\n" + rows
}

// outageNotes lists missed goals and clusters that did not recover.
func (r results) outageNotes() string {
	var b strings.Builder
	for _, f := range scenarios {
		runs := r.runsFor("pgha", f.name)
		if len(runs) == 0 {
			continue
		}
		if missed := f.missedGoals(runs, r.fastestPackages(f.name)); len(missed) > 0 {
			fmt.Fprintf(&b, "\n**Goal missed** (%s): %s.\n", f.title, strings.Join(missed, "; "))
		}
	}
	for _, f := range scenarios {
		for _, system := range systemNames {
			runs := r.runsFor(system, f.name)
			if broken := slices.DeleteFunc(slices.Clone(runs), func(r Run) bool { return r.Broken == "" }); len(broken) > 0 {
				fmt.Fprintf(&b, "\n%s, %s: in %d of %d runs, the cluster did not recover automatically within %s.\n",
					f.title, systemTitles[system], len(broken), len(runs), waitTimeout)
			}
		}
	}
	return b.String()
}

// phaseCells renders the median duration of each failover phase.
func phaseCells(runs []Run) string {
	runs = slices.DeleteFunc(slices.Clone(runs), func(r Run) bool { return r.Phases == nil })
	var cells strings.Builder
	for _, phase := range []func(*Phases) Millis{
		func(p *Phases) Millis { return p.Detect }, func(p *Phases) Millis { return p.Fence }, func(p *Phases) Millis { return p.Admit },
		func(p *Phases) Millis { return p.Promote }, func(p *Phases) Millis { return p.Route },
	} {
		cells.WriteString(" " + formatSeconds(sampleOf(runs, func(r Run) Millis { return phase(r.Phases) }).median()) + " s |")
	}
	return cells.String()
}

// write saves the results, the page and the plot.
func (r results) write() (err error) {
	page, err := os.ReadFile(pageFile)
	if err != nil {
		return fmt.Errorf("read page: %w", err)
	}
	parts := map[string]func() ([]byte, error){
		filepath.Join(resultsDir, runsFile):    func() ([]byte, error) { return encodeLines(r.Runs) },
		filepath.Join(resultsDir, costsFile):   func() ([]byte, error) { return encodeLines(r.Costs) },
		filepath.Join(resultsDir, stressFile):  func() ([]byte, error) { return encodeLines(r.Stresses) },
		filepath.Join(resultsDir, scaleFile):   func() ([]byte, error) { return encodeLines(r.ScaleRuns) },
		filepath.Join(resultsDir, clientsFile): func() ([]byte, error) { return encodeLines(r.ClientRuns) },
		pageFile:                               func() ([]byte, error) { return r.fillPage(page) },
	}
	if len(r.Runs) > 0 { // only outage runs are plotted
		parts[plotFile] = r.plot
	}
	files := map[string][]byte{}
	for file, make := range parts {
		files[file], err = make()
		if err != nil {
			return err
		}
	}
	for file, text := range files {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return fmt.Errorf("make directory: %w", err)
		}
		if err := fsx.WriteFile(file, text, 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	return nil
}
