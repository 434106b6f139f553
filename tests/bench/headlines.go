package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/tests/clients"
)

// The headlines are the figures that the README advertises. These are the goals for their medians; scenarios has the others.
var (
	busyGoals  = map[string]time.Duration{busySwitchover: time.Second, busyPowerOff: 3500 * time.Millisecond}
	routeGoals = map[clients.Route]time.Duration{clients.Floating: 4 * time.Second, clients.LoadBalancer: 9 * time.Second}
)

// clientGoal is the longest time without a write that the printed settings should allow with a floating address, in the profile
// fast. The other routes have no such goal: timers that are short enough for it also fail the work of a healthy cluster.
const clientGoal = 12 * time.Second

// checkHeadlines returns an error that lists pgha's missed headlines, lost commits and failed recoveries. It ignores the rows that were
// not measured. The goals hold for the profile that a row chooses itself, so no time is judged if PROFILE is set.
func (r results) checkHeadlines(profile string) error {
	missed := r.brokenGuarantees()
	if profile == "" {
		missed = slices.Concat(missed, r.slowOutages(), r.slowClients())
	}
	if len(missed) == 0 {
		return nil
	}
	slices.Sort(missed)
	return fmt.Errorf("pgha has missed its goals:\n  %s", strings.Join(slices.Compact(missed), "\n  "))
}

func (r results) slowOutages() (missed []string) {
	for _, s := range scenarios {
		if !s.headline {
			continue
		}
		for _, goal := range s.missedGoals(r.runsFor("pgha", s.name), r.fastestPackages(s.name)) {
			missed = append(missed, s.name+": "+goal)
		}
	}
	for row, goal := range busyGoals {
		if r.cost("pgha", figureDowntime, row).median() > goal.Seconds() {
			missed = append(missed, fmt.Sprintf("%s: the median exceeds %.2f s", row, goal.Seconds()))
		}
	}
	return missed
}

func (r results) slowClients() (missed []string) {
	for route, goal := range routeGoals {
		key := clientKey(comparedClient, route, eventPrimary)
		if gaps, _ := r.clientGaps(clientsDirect, key); Millis(gaps.median()) > ms(goal) {
			missed = append(missed, fmt.Sprintf("%s: the median of %s exceeds %.2f s", clientsDirect, key, goal.Seconds()))
		}
	}
	for _, run := range r.pghaClientRuns() {
		for key, gap := range run.Gaps {
			if strings.Contains(key, "/"+string(clients.Floating)+"/") && gap > ms(clientGoal) {
				missed = append(missed, fmt.Sprintf("%s: %s exceeds %.2f s", run.Row, key, clientGoal.Seconds()))
			}
		}
	}
	return missed
}

func (r results) pghaClientRuns() []ClientRun {
	return slices.Concat(r.clientRunsFor(clientsDirect), r.clientRunsFor(clientsPooled))
}

// brokenGuarantees lists the failures that are no matter of speed.
func (r results) brokenGuarantees() (broken []string) {
	const lost, splitBrain, noRecovery = "lost commits", "split-brain", "no recovery"
	note := func(row, failure string, happened bool) {
		if happened {
			broken = append(broken, row+": "+failure)
		}
	}
	for _, s := range scenarios {
		for _, run := range r.runsFor("pgha", s.name) {
			note(s.name, lost, run.Lost > 0 && !s.async)
			note(s.name, splitBrain, run.SplitBrain > 0)
			note(s.name, noRecovery, run.Broken != "")
		}
	}
	for _, row := range busyRows {
		note(row.name, lost, r.cost("pgha", figureLost, row.name).max() > 0)
		note(row.name, splitBrain, r.cost("pgha", figureSplitBrain, row.name).max() > 0)
	}
	for _, run := range r.pghaClientRuns() {
		note(run.Row, lost, run.Lost > 0)
		note(run.Row, noRecovery, len(run.Unrecovered) > 0)
		note(run.Row, "changed values", len(run.WrongCopies) > 0)
	}
	return broken
}
