package main

import (
	"fmt"
	"strings"

	"pgha/tests/kit/clients"
)

// switchoverPart is the page's table of the goals for a planned switchover.
const switchoverPart = "switchover"

// switchoverGoal compares two downtimes, in milliseconds.
type switchoverGoal struct {
	title            string
	value, reference sample
	limit            float64 // of the ratio of their medians
}

func (r results) switchoverGoals() []switchoverGoal {
	idleCluster := gaps(r.runsFor("pgha", switchoverRow))
	idlePool := func(system string) (millis sample) {
		for _, seconds := range r.cost(system, figureDowntime, idleSwitchover) {
			millis = append(millis, 1000*seconds)
		}
		return millis
	}
	return []switchoverGoal{
		{"idle cluster ÷ tuned packages", idleCluster, gaps(r.runsFor(tunedSystem, switchoverRow)), 0.25},
		{"idle pool ÷ tuned packages", idlePool("pgha"), idlePool(tunedSystem), 0.25},
		{"slowest driver alone, through a list of hosts or a load balancer ÷ idle cluster",
			r.slowestClient(clientsAlone, eventAlone, clients.HostList, clients.LoadBalancer), idleCluster, 2},
		{"the same through a floating address", r.slowestClient(clientsAlone, eventAlone, clients.Floating), idleCluster, 2},
		{"slowest driver beside all others ÷ idle cluster",
			r.slowestClient(clientsDirect, eventSwitchover, clients.Routes...), idleCluster, 2},
		{"the same with the pooler", r.slowestClient(clientsPooled, eventSwitchover, clients.Routes...), idleCluster, 2},
		{"first after a recovery ÷ idle cluster", gaps(r.runsFor("pgha", recoveredSwitchoverRow)), idleCluster, 1.2},
	}
}

// slowestClient returns the runs of the application with the highest median.
func (r results) slowestClient(row, event string, routes ...clients.Route) (slowest sample) {
	for _, client := range clients.Names() {
		for _, route := range routes {
			if runs, _ := r.clientGaps(row, clientKey(client, route, event)); runs.median() > slowest.median() {
				slowest = runs
			}
		}
	}
	return slowest
}

func (r results) switchoverTable() string {
	var rows strings.Builder
	for _, g := range r.switchoverGoals() {
		if len(g.value) == 0 || len(g.reference) == 0 {
			continue
		}
		ratio := g.value.median() / g.reference.median()
		fmt.Fprintf(&rows, "| %s | %s ÷ %s | %.2f | at most %g%s |\n", g.title,
			g.value.summary(" s", formatSeconds), g.reference.summary(" s", formatSeconds), ratio, g.limit, missedUnless(ratio <= g.limit))
	}
	return table("| downtime of a switchover | measured | ratio | goal |\n|---|--:|--:|---|", rows.String())
}
