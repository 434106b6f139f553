package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
)

// A figure has regressed if it exceeds the published one by these factors. Single runs differ from their median by about a tenth in
// throughput and CPU time, and by up to a fifth in duration.
const steadyTolerance, durationTolerance = 1.2, 1.4

// watchedFigure is pgha's time or CPU time ÷ its reference's, so less is better.
type watchedFigure struct {
	value float64
	limit float64 // a later value above it is a regression
}

// watchedFigures returns the measured ratios by their titles. Times are not judged, because they depend on the machine.
func (r results) watchedFigures() map[string]watchedFigure {
	all := map[string]watchedFigure{}
	add := func(title string, value, tolerance float64) {
		if value > 0 && !math.IsInf(value, 1) { // otherwise one side was not measured
			all[title] = watchedFigure{value, value * tolerance}
		}
	}
	for _, route := range pathRoutes {
		for _, load := range route.loads {
			subject := route.subject(load)
			add("time of a query, "+subject, 1/r.cost("pgha", costRatio, subject).median(), steadyTolerance)
		}
	}
	for _, g := range quietGoals {
		add("idle CPU, "+g.title, g.ratio(r), steadyTolerance)
	}
	gigabytes := r.rates(figureDatabaseMB).median() / 1000 // ratios of different databases are not comparable
	for _, c := range rateComparisons {
		add(fmt.Sprintf("%s ÷ %s on %.0f GB", c.title, c.plainTitle, gigabytes), c.timeRatio(r), durationTolerance)
	}
	for _, s := range scenarios {
		own, tuned := gaps(r.runsFor("pgha", s.name)), gaps(r.runsFor(tunedSystem, s.name))
		add("downtime of "+s.name+", pgha ÷ tuned packages", own.median()/tuned.median(), durationTolerance)
	}
	for _, row := range []string{idleSwitchover, busySwitchover, cloudSwitchover, cloudPowerOff} {
		own, tuned := r.cost("pgha", figureDowntime, row), r.cost(tunedSystem, figureDowntime, row)
		add("downtime of "+row+", pgha ÷ tuned packages", own.median()/tuned.median(), durationTolerance)
	}
	return all
}

// checkRegressions returns an error that lists the figures which are clearly worse than the published ones.
func (r results) checkRegressions(published results) error {
	var worse []error
	before, now := published.watchedFigures(), r.watchedFigures()
	for _, title := range slices.Sorted(maps.Keys(now)) {
		if old, isPublished := before[title]; isPublished && now[title].value > old.limit {
			worse = append(worse, fmt.Errorf("regression: %s is %.2f, and was %.2f", title, now[title].value, old.value))
		}
	}
	return errors.Join(worse...)
}
