package main

import (
	"fmt"
	"strings"
)

// figureRef identifies a figure of the busy profile.
type figureRef struct{ system, row, figure string }

func ofPgha(row, figure string) figureRef  { return figureRef{"pgha", row, figure} }
func ofTuned(row, figure string) figureRef { return figureRef{tunedSystem, row, figure} }

// busyRatios are quotients of medians. A limit of 0 means none.
var busyRatios = []struct {
	title, unit string
	value, base figureRef
	atMost      float64
}{
	{"switchover, busy ÷ idle", " s", ofPgha(busySwitchover, figureDowntime), ofPgha(idleSwitchover, figureDowntime), 1.5},
	{"switchover, replay backlog ÷ idle", " s", ofPgha(busyBacklog, figureDowntime), ofPgha(idleSwitchover, figureDowntime), 1.5},
	{"switchover, pgha ÷ tuned packages", " s", ofPgha(busySwitchover, figureDowntime), ofTuned(busySwitchover, figureDowntime), 0},
	{"power-off, pgha ÷ tuned packages", " s", ofPgha(busyPowerOff, figureDowntime), ofTuned(busyPowerOff, figureDowntime), 0},
	{"switchover, downtime that pgha reports ÷ the clients'", " s",
		ofPgha(busySwitchover, figureReported), ofPgha(busySwitchover, figureDowntime), 0},
	{"data fetched to rejoin ÷ database size", " MB", ofPgha(busyPowerOff, figureFetchedMB), ofPgha(busyPowerOff, figureDatabaseMB), 0.5},
	{"the same for the tuned packages", " MB", ofTuned(busyPowerOff, figureFetchedMB), ofTuned(busyPowerOff, figureDatabaseMB), 0},
	{"from power-on until redundant, pgha ÷ tuned packages", " s",
		ofPgha(busyPowerOff, figureRejoin), ofTuned(busyPowerOff, figureRejoin), 0},
}

// busySection renders the busy profile.
func (r results) busySection() string { return r.busyOutageTable() + r.busyRatioTable() }

func (r results) busyOutageTable() string {
	var b strings.Builder
	for _, row := range busyRows {
		title := row.title
		for _, system := range systemNames {
			of := func(figure string) sample { return r.cost(system, figure, row.name) }
			if len(of(figureDowntime)) == 0 {
				continue
			}
			if backlog := of(figureBacklogMB); len(backlog) > 0 {
				title += " of " + formatInt(backlog.median()) + " MB"
			}
			fmt.Fprintf(&b, "| %s | %s | %d | %s |", title, systemTitles[system], len(of(figureDowntime)), formatInt(of(costTPS).median()))
			for _, figure := range []string{figureDowntime, figureThroughput, figureRedundant} {
				fmt.Fprintf(&b, " %s |", of(figure).summary(" s", formatShort))
			}
			worst := Run{Lost: int(of(figureLost).max()), SplitBrain: Millis(1000 * of(figureSplitBrain).max())}
			fmt.Fprintf(&b, " %s | %s |\n", of(figureErrors).summary("", formatInt), formatDamage([]Run{worst}))
			title = ""
		}
	}
	return table("| busy profile | system | runs | writes/s | downtime | until 90 % throughput | until redundant | errors "+
		"| data loss, split-brain |\n|---|---|--:|--:|--:|--:|--:|--:|---|", b.String())
}

func (r results) busyRatioTable() string {
	var b strings.Builder
	for _, q := range busyRatios {
		value, base := r.cost(q.value.system, q.value.figure, q.value.row), r.cost(q.base.system, q.base.figure, q.base.row)
		if len(value) == 0 || len(base) == 0 {
			continue
		}
		ratio, goal := value.median()/base.median(), "–"
		if q.atMost > 0 {
			goal = fmt.Sprintf("at most %g%s", q.atMost, missedUnless(ratio <= q.atMost))
		}
		fmt.Fprintf(&b, "| %s | %s ÷ %s | %.2f | %s |\n",
			q.title, value.summary(q.unit, formatShort), base.summary(q.unit, formatShort), ratio, goal)
	}
	return table("| busy profile | measured | ratio | goal |\n|---|--:|--:|---|", b.String())
}
