package main

import (
	"fmt"
	"strings"
)

// figureRef identifies a figure of the busy profile.
type figureRef struct{ system, row, figure string }

func ofPgha(row, figure string) figureRef  { return figureRef{"pgha", row, figure} }
func ofStock(row, figure string) figureRef { return figureRef{"stock", row, figure} }
func ofTuned(row, figure string) figureRef { return figureRef{tunedSystem, row, figure} }

// busyRatios are quotients of medians. A limit of 0 means none.
var busyRatios = []struct {
	title, unit     string
	value, base     figureRef
	atMost, atLeast float64
}{
	{"switchover, busy ÷ idle", " s", ofPgha(busySwitchover, figureDowntime), ofPgha(idleSwitchover, figureDowntime), 1.5, 0},
	{"switchover, replay backlog ÷ idle", " s", ofPgha(busyBacklog, figureDowntime), ofPgha(idleSwitchover, figureDowntime), 1.5, 0},
	{"power-off, busy ÷ idle", " s", ofPgha(busyPowerOff, figureDowntime), ofPgha(idlePowerOff, figureDowntime), 1.3, 0},
	{"switchover, pgha ÷ packages", " s", ofPgha(busySwitchover, figureDowntime), ofStock(busySwitchover, figureDowntime), 0.15, 0},
	{"power-off, pgha ÷ packages", " s", ofPgha(busyPowerOff, figureDowntime), ofStock(busyPowerOff, figureDowntime), 0.15, 0},
	{"switchover, pgha ÷ tuned packages", " s", ofPgha(busySwitchover, figureDowntime), ofTuned(busySwitchover, figureDowntime), 0, 0},
	{"power-off, pgha ÷ tuned packages", " s", ofPgha(busyPowerOff, figureDowntime), ofTuned(busyPowerOff, figureDowntime), 0, 0},
	{"switchover, downtime that pgha reports ÷ the clients'", " s",
		ofPgha(busySwitchover, figureReported), ofPgha(busySwitchover, figureDowntime), 0, 0},
	{"data fetched to rejoin ÷ database size", " MB",
		ofPgha(busyPowerOff, figureFetchedMB), ofPgha(busyPowerOff, figureDatabaseMB), 0.5, 0},
	{"the same for the packages", " MB", ofStock(busyPowerOff, figureFetchedMB), ofStock(busyPowerOff, figureDatabaseMB), 0, 0},
	{"from power-off until redundant, pgha ÷ packages", " s",
		ofPgha(busyPowerOff, figureRedundant), ofStock(busyPowerOff, figureRedundant), 0.5, 0},
	{"from power-on until redundant, pgha ÷ packages", " s",
		ofPgha(busyPowerOff, figureRejoin), ofStock(busyPowerOff, figureRejoin), 0.5, 0},
	{"cached on the new primary too ÷ cached on the old one", " MB",
		ofPgha(busyCache, figureSharedMB), ofPgha(busyCache, figureCachedMB), 0, 0.9},
	{"time to archive a bulk load ÷ time of the load", " s", ofPgha(busyArchive, figureArchived), ofPgha(busyArchive, figureLoad), 1.25, 0},
	{"incremental ÷ full backup, newest 1 % of the rows changed", " MB",
		ofPgha(busyIncremental, figureNewestMB), ofPgha(busyIncremental, figureFullMB), 0.4, 0},
	{"incremental ÷ full backup, every hundredth row changed", " MB",
		ofPgha(busyIncremental, figureSpreadMB), ofPgha(busyIncremental, figureFullMB), 0, 0},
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
		ratio, target := value.median()/base.median(), "–"
		if q.atMost > 0 {
			target = fmt.Sprint("≤ ", q.atMost)
		}
		if q.atLeast > 0 {
			target = fmt.Sprint("≥ ", q.atLeast)
		}
		if q.atMost > 0 && ratio > q.atMost || ratio < q.atLeast {
			target += ", **missed**"
		}
		fmt.Fprintf(&b, "| %s | %s ÷ %s | %.2f | %s |\n",
			q.title, value.summary(q.unit, formatShort), base.summary(q.unit, formatShort), ratio, target)
	}
	return table("| busy profile | measured | ratio | target |\n|---|--:|--:|---|", b.String())
}
