package main

import (
	"fmt"
	"slices"
	"strings"
)

// scaleSection renders the measurements of ROWS=scale.
func (r results) scaleSection() string {
	var rows strings.Builder
	for _, s := range scaleSteps {
		var all []Run
		var cells strings.Builder
		for _, f := range scaleScenarios() {
			runs := r.scaleRunsFor(s.name, f.name)
			all = append(all, runs...)
			downtime := gaps(runs).summary(" s", formatSeconds)
			if slices.ContainsFunc(runs, func(r Run) bool { return r.Broken != "" }) {
				downtime = "**no recovery**"
			}
			fmt.Fprintf(&cells, " %s | %s |", downtime, formatErrors(runs))
		}
		if len(all) == 0 {
			continue
		}
		rate := sampleOf(all, func(r Run) float64 { return r.Rate })
		busy := sampleOf(all, func(r Run) float64 { return r.Busy })
		fmt.Fprintf(&rows, "| %s | %s | %s | %.0f %% | %d |%s\n",
			s.title, formatInt(s.demand.targetRate()), rate.summary("", formatInt), 100*busy.median(), len(all), cells.String())
	}
	return table("| configuration | writes/s attempted | writes/s acknowledged | CPU | runs "+
		"| switchover downtime | errors | power-off downtime | errors |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|", rows.String())
}

func formatErrors(runs []Run) string {
	text := sampleOf(runs, func(r Run) int { return r.Errors }).summary("", formatInt)
	if closed := sampleOf(runs, func(r Run) int { return r.ClosedSessions }); closed.max() > 0 {
		text += "; sessions closed: " + formatInt(closed.median())
	}
	return text
}
