package main

import (
	"errors"
	"fmt"
	"strings"

	"pgha/tests/kit/lab"
)

// The goals of the largeRows.
const (
	maxDowntimeRatio, maxSecondsUntilSync = 0.25, 15
	minCommitShare, minBandwidthShare     = 0.85, 0.8
	maxDaemonMB                           = 200
)

func missedUnless(met bool) string {
	if met {
		return ""
	}
	return ": **missed**"
}

// unpublishedTables renders the largeRows that are only printed.
func (r results) unpublishedTables() string {
	return r.scheduledTable() + r.cloudCopyTable() +
		r.growthTable(growthBytes, "2 GB → 20 GB") + r.growthTable(growthFiles, "10,000 → 100,000 files")
}

func (r results) cloudOutageTable() string {
	var b strings.Builder
	for _, line := range []struct{ title, row, figure, unit string }{
		{"switchover: downtime", cloudSwitchover, figureDowntime, " s"},
		{"switchover: from the old primary's last commit until it is synchronous", cloudSwitchover, figureRedundant, " s"},
		{"switchover: from the command until then", cloudSwitchover, figureCommand, " s"},
		{"switchover: errors", cloudSwitchover, figureErrors, ""},
		{"power cut of the primary: downtime", cloudPowerOff, figureDowntime, " s"},
		{"power cut of the primary: lost commits", cloudPowerOff, figureLost, ""},
	} {
		own, tuned := r.cost("pgha", line.figure, line.row), r.cost(tunedSystem, line.figure, line.row)
		if len(own)+len(tuned) == 0 {
			continue
		}
		goal, format := "–", formatShort
		switch {
		case line.unit == "":
			format = formatInt
		case line.figure == figureDowntime && len(own) > 0 && len(tuned) > 0:
			ratio := own.median() / tuned.median()
			goal = fmt.Sprintf("a ratio of at most %g; it is %.2f%s", maxDowntimeRatio, ratio, missedUnless(ratio <= maxDowntimeRatio))
		case line.figure == figureRedundant:
			goal = fmt.Sprintf("at most %d s%s", maxSecondsUntilSync, missedUnless(own.median() <= maxSecondsUntilSync))
		}
		fmt.Fprintf(&b, "| %s | %d, %d | %s | %s | %s |\n",
			line.title, len(own), len(tuned), own.summary(line.unit, format), tuned.summary(line.unit, format), goal)
	}
	return table("| with 350 MB of dirty pages | runs | pgha | tuned packages | goal |\n|---|--:|--:|--:|---|", b.String())
}

func (r results) scheduledTable() string {
	seconds := func(activity string) sample { return r.cost("pgha", activity+unitSeconds, cloudScheduled) }
	rate := func(activity string) float64 {
		return r.cost("pgha", activity+unitCommits, cloudScheduled).median() / seconds(activity).median()
	}
	var b strings.Builder
	for _, line := range []struct{ title, activity string }{
		{"full backups of both nodes", activityBackup}, {"restore check", activityCheck},
	} {
		if took := seconds(line.activity); len(took) > 0 {
			share := rate(line.activity) / rate(activityNone)
			fmt.Fprintf(&b, "| %s | %d | %s | %.0f | %.0f | %.2f | at least %g%s |\n", line.title, len(took), took.summary(" s", formatInt),
				rate(activityNone), rate(line.activity), share, minCommitShare, missedUnless(share >= minCommitShare))
		}
	}
	return table("| scheduled work | runs | duration | commits/s alone | meanwhile | ratio | goal |\n|---|--:|--:|--:|--:|--:|---|",
		b.String())
}

func (r results) cloudCopyTable() string {
	goal := minBandwidthShare * float64(lab.SmallCloudDisk.BytesPerSecond) / mega
	var b strings.Builder
	for _, step := range cloudCopySteps {
		for _, line := range []struct{ title, unit string }{
			{"the whole command", unitRate}, {"from 10 % to 90 % of the data", unitSteadyRate},
		} {
			if rates := r.cost("pgha", step.name+line.unit, cloudCopy); len(rates) > 0 {
				fmt.Fprintf(&b, "| %s: %s | %d | %s | at least %.0f MB/s%s |\n",
					step.title, line.title, len(rates), rates.summary(" MB/s", formatShort), goal, missedUnless(rates.median() >= goal))
			}
		}
	}
	size := r.cost("pgha", figureDatabaseMB, cloudCopy).median()
	return table(fmt.Sprintf("| a copy of %.1f GB | runs | rate | goal |\n|---|--:|--:|---|", size/1000), b.String())
}

func (r results) growthTable(row, title string) string {
	runs := len(r.cost("pgha", figureRunTime, row))
	if runs == 0 {
		return ""
	}
	var b strings.Builder
	for _, step := range growthSteps {
		medians := func(unit string) (tenth, whole float64) {
			return r.cost("pgha", sizeTenth+step.name+unit, row).median(), r.cost("pgha", sizeWhole+step.name+unit, row).median()
		}
		fmt.Fprintf(&b, "| %s | %d |", step.title, runs)
		for _, unit := range []string{unitSeconds, unitCPU} {
			tenth, whole := medians(unit)
			fmt.Fprintf(&b, " %s → %s s | %.1f%s |",
				formatShort(tenth), formatShort(whole), whole/tenth, missedUnless(whole <= growthFactor*tenth))
		}
		tenth, whole := medians(unitMemory)
		fmt.Fprintf(&b, " %.0f → %.0f MB%s |\n", tenth, whole, missedUnless(whole < maxDaemonMB))
	}
	return table("| "+title+" | runs | time | factor | CPU time | factor | daemon's peak memory |\n|---|--:|--:|--:|--:|--:|--:|",
		b.String())
}

// checkCloudSafety returns an error if pgha has lost a commit or had two primaries on cloud disks.
func (r results) checkCloudSafety() error {
	var errs []error
	for _, row := range []string{cloudSwitchover, cloudPowerOff} {
		for _, figure := range []string{figureLost, figureSplitBrain} {
			if worst := r.cost("pgha", figure, row).max(); worst > 0 {
				errs = append(errs, fmt.Errorf("%s: %s is %g", row, figure, worst))
			}
		}
	}
	return errors.Join(errs...)
}
