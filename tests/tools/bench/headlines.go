package main

import (
	"fmt"
	"strings"
	"time"

	"pgha/tests/kit/clients"
)

// headlinePart is the page's table of headlines.
const headlinePart = "headlines"

// clientGoal is the longest time without a write that the printed settings should allow with a floating address, in the profile
// fast. The other routes have no such goal: timers that are short enough for it also fail the work of a healthy cluster.
const clientGoal = 12 * time.Second

// headline is an advertised downtime of pgha and its goal, in seconds.
type headline struct {
	title          string
	downtime, goal float64
}

// headlines returns the measured headlines. Each is a median unless its title says otherwise.
func (r results) headlines() (all []headline) {
	add := func(title string, seconds float64, goal time.Duration) {
		if seconds > 0 && goal > 0 {
			all = append(all, headline{title, seconds, goal.Seconds()})
		}
	}
	for _, s := range scenarios {
		if s.headline {
			took := gaps(r.runsFor("pgha", s.name))
			add(s.title, took.median()/1000, s.goal)
			add(s.title+", worst run", took.max()/1000, s.maxGap)
		}
	}
	add("switchover, busy", r.cost("pgha", figureDowntime, busySwitchover).median(), time.Second)
	add("power-off, busy", r.cost("pgha", figureDowntime, busyPowerOff).median(), 3500*time.Millisecond)
	floating, _ := r.clientGaps(clientsDirect, clientKey(comparedClient, clients.Floating, eventPrimary))
	add("power-off, "+comparedClient+" through a floating address", floating.median()/1000, 4*time.Second)
	balanced, _ := r.clientGaps(clientsDirect, clientKey(comparedClient, clients.LoadBalancer, eventPrimary))
	add("power-off, "+comparedClient+" through a load balancer", balanced.median()/1000, 9*time.Second)
	add("any driver through a floating address, worst run", r.worstFloatingGap(clientsDirect)/1000, clientGoal)
	add("any driver through a floating address and the pooler, worst run", r.worstFloatingGap(clientsPooled)/1000, clientGoal)
	return all
}

func (r results) worstFloatingGap(row string) (millis float64) {
	for _, run := range r.clientRunsFor(row) {
		for key, gap := range run.Gaps {
			if strings.Contains(key, "/"+string(clients.Floating)+"/") {
				millis = max(millis, float64(gap))
			}
		}
	}
	return millis
}

func (r results) headlineTable() string {
	var rows strings.Builder
	for _, h := range r.headlines() {
		fmt.Fprintf(&rows, "| %s | %.2f s | %g s%s |\n", h.title, h.downtime, h.goal, missedUnless(h.downtime <= h.goal))
	}
	return table("| headline | downtime | goal |\n|---|--:|---|", rows.String())
}
