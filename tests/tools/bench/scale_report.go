package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// scaleSection renders the scaling results.
func (r results) scaleSection() string {
	var table, notes strings.Builder
	for _, s := range scaleSteps {
		var all []Run
		var cells strings.Builder
		for _, f := range scaleScenarios() {
			runs := r.scaleRunsFor(s.name, f.name)
			all = append(all, runs...)
			fmt.Fprintf(&cells, " %s | %s |", gaps(runs).summary(" s", formatSeconds), formatErrors(runs))
			if slices.ContainsFunc(runs, func(r Run) bool { return r.Broken != "" }) {
				fmt.Fprintf(&notes, "\n%s, %s: no automatic recovery within %s; no further runs.\n", s.title, f.title, stepTimeout)
			}
		}
		idle := r.scaleRunsFor(s.name, idleRow)
		if len(all)+len(idle) == 0 {
			continue
		}
		rate := sampleOf(all, func(r Run) float64 { return r.Rate })
		fmt.Fprintf(&table, "| %s | %s | %s | %s | %s | %d |%s\n", s.title, formatInt(s.demand.targetRate()),
			rate.summary("", formatInt), formatCPUBusy(idle), formatCPUBusy(all), len(all), cells.String())
		for _, run := range idle {
			if run.Broken != "" {
				fmt.Fprintf(&notes, "\n%s: exceeds the test machine's capacity: %s.\n", s.title, run.Broken)
			}
		}
	}
	if table.Len() == 0 {
		return r.cloneSection() + r.backupTable()
	}
	return "\n| configuration | writes/s attempted | writes/s acknowledged | CPU, idle | CPU, with clients | runs " +
		"| switchover downtime | errors | power-off downtime | errors |\n" +
		"|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n" + table.String() + notes.String() + r.cloneSection() + r.backupTable()
}

func formatErrors(runs []Run) string {
	text := sampleOf(runs, func(r Run) int { return r.Errors }).summary("", formatInt)
	if closed := sampleOf(runs, func(r Run) int { return r.ClosedSessions }); closed.max() > 0 {
		text += "; sessions closed: " + formatInt(closed.median())
	}
	return text
}

func formatCPUBusy(runs []Run) string {
	if len(runs) == 0 {
		return "–"
	}
	return formatInt(100*sampleOf(runs, func(r Run) float64 { return r.Busy }).median()) + " %"
}

// cloneSection renders the results of cloning a large database.
func (r results) cloneSection() string {
	var b strings.Builder
	for _, g := range r.ScaleRuns {
		if g.Clone == nil {
			continue
		}
		failoverNote := "There was no failover."
		if g.Moved {
			failoverNote = "**There was a failover.**"
		}
		if g.Clone.Fenced > 0 {
			failoverNote += fmt.Sprintf(" **The primary was fenced %d×.**", g.Clone.Fenced)
		}
		fmt.Fprintf(&b, "\nA new replica cloned a database of %d GB under write load, and was in sync after %s s.\n"+
			"Clients saw at most %s s of downtime and %d errors. %s\n",
			g.Clone.GB, formatInt(g.Clone.Took), formatSeconds(float64(g.Gap)), g.Errors, failoverNote)
	}
	return b.String()
}

// cpuTicks is the machine's CPU time since boot.
type cpuTicks struct{ busy, total float64 }

func readCPUTicks() (p cpuTicks, err error) {
	data, err := os.ReadFile("/proc/stat")
	if err != nil {
		return p, fmt.Errorf("read time of processors: %w", err)
	}
	line, _, _ := strings.Cut(string(data), "\n")
	// user, nice, system, idle, iowait, irq, softirq, steal; guests are in user.
	for i, field := range strings.Fields(line)[1:9] {
		ticks, err := strconv.ParseFloat(field, 64)
		if err != nil {
			return p, fmt.Errorf("read time of processors: %w", err)
		}
		p.total += ticks
		if !slices.Contains([]int{3, 4}, i) {
			p.busy += ticks
		}
	}
	return p, nil
}

// busySince returns the busy fraction of CPU time.
func (c cpuTicks) busySince(before cpuTicks) float64 {
	return (c.busy - before.busy) / (c.total - before.total)
}
