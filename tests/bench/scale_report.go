package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// minRateFraction is the share of the target write rate below which the machine is saturated, so that a step measures the machine
// rather than pgha.
const minRateFraction = 0.9

// scaleSection renders the scaling results.
func (r results) scaleSection() string {
	var table, notes strings.Builder
	for _, s := range scaleSteps {
		var all []Run
		var cells strings.Builder
		for _, f := range scaleScenarios() {
			runs := r.scaleRunsFor(s.name, f.name)
			all = append(all, runs...)
			fmt.Fprintf(&cells, " %s | %s |",
				gaps(runs).summary(" s", formatSeconds), sampleOf(runs, func(r Run) int { return r.Errors }).summary("", formatInt))
			if slices.ContainsFunc(runs, func(r Run) bool { return r.Broken != "" }) {
				fmt.Fprintf(&notes, "\n%s, %s: not whole again by itself within %s; no further runs.\n", s.title, f.title, stepTimeout)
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
				fmt.Fprintf(&notes, "\n%s: more than this machine can do: %s.\n", s.title, run.Broken)
			}
		}
		if len(all) > 0 && rate.median() < minRateFraction*s.demand.targetRate() {
			fmt.Fprintf(&notes, "\n%s: this machine was too slow even before the fault.\n", s.title)
		}
	}
	if table.Len() == 0 {
		return r.cloneSection() + r.backupTable()
	}
	return "| pgha with | writes a second, wanted | done | processors busy, idle cluster | with clients | runs | switchover: no write for | errors | power-off: no write for | errors |\n" +
		"|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n" + table.String() + notes.String() + r.cloneSection() + r.backupTable()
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
		failoverNote := "The primary stayed where it was."
		if g.Moved {
			failoverNote = "**There was a failover.**"
		}
		fmt.Fprintf(&b, "\nA node joined a primary with %d GB while clients wrote, and was in sync after %s s. Of the gate's renewals, %d were answered, "+
			"the slowest within %s s, and %d were not. After %s s without an answer it shuts: it did so %d times. %s "+
			"Clients had no write for at most %s s, and %d errors.\n",
			g.Clone.GB, formatInt(g.Clone.Took), g.Clone.Renewals, formatSeconds(float64(g.Clone.Slowest)), g.Clone.Failed,
			formatSeconds(float64(g.Clone.Lease)), g.Clone.Fenced, failoverNote, formatSeconds(float64(g.Gap)), g.Errors)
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
func (p cpuTicks) busySince(before cpuTicks) float64 {
	return (p.busy - before.busy) / (p.total - before.total)
}
