package main

import (
	"fmt"
	"slices"
	"strings"

	"pgha/tests/kit/clients"
)

// clientSection renders the measurements of ROWS=clients.
func (r results) clientSection() string {
	if len(r.ClientRuns) == 0 {
		return ""
	}
	return r.comparedClientTable() + r.clientTable() + r.clientDamage()
}

// clientGaps returns a process's gaps in all runs of a row, and whether it has recovered in each.
func (r results) clientGaps(row, key string) (gaps sample, recovered bool) {
	var values []Millis
	recovered = true
	for _, run := range r.clientRunsFor(row) {
		if gap, ok := run.Gaps[key]; ok {
			values = append(values, gap)
		}
		recovered = recovered && !slices.Contains(run.Unrecovered, key)
	}
	return newSample(values), recovered
}

func formatTenths(ms float64) string { return fmt.Sprintf("%.1f", ms/1000) }

func (r results) comparedClientTable() string {
	var b strings.Builder
	for _, line := range []struct {
		title, system, row string
		route              clients.Route
	}{
		{"floating address", "pgha", clientsDirect, clients.Floating},
		{"load balancer", "pgha", clientsDirect, clients.LoadBalancer},
		{"list of hosts", "pgha", clientsDirect, clients.HostList},
		{"list of hosts", "stock", clientsStock, clients.HostList},
		{"list of hosts", tunedSystem, clientsTuned, clients.HostList},
	} {
		gaps, recovered := r.clientGaps(line.row, clientKey(comparedClient, line.route, eventPrimary))
		if len(gaps) == 0 {
			continue
		}
		downtime := gaps.summary(" s", formatTenths)
		if !recovered {
			downtime = "**no recovery**"
		}
		fmt.Fprintf(&b, "| %s | %s | %d | %s |\n", line.title, systemTitles[line.system], len(gaps), downtime)
	}
	return table("| "+comparedClient+", power-off of the primary's host | system | runs | downtime |\n|---|---|--:|--:|", b.String())
}

func (r results) clientTable() string {
	var b strings.Builder
	for _, client := range clients.Names() {
		for _, row := range clientRows {
			cells := ""
			for _, event := range []string{eventSwitchover, eventPrimary, eventReplica, eventNewProcess} {
				cells += " " + r.clientCell(row.name, client, event) + " |"
			}
			// A client can be newer than the stored results.
			if measured := strings.Trim(cells, " –/|") != ""; measured && row.system == "pgha" {
				fmt.Fprintf(&b, "| %s | %s |%s\n", client, row.pooler, cells)
			}
		}
	}
	if b.Len() == 0 {
		return ""
	}
	const legend = "\nEach cell has the **worst** run in seconds, for list of hosts / floating address / load balancer.\n" +
		"A dash marks a driver that needs one address.\n"
	const header = "| client | pooler | switchover | primary's host fails | replica's host fails | new process |\n|---|---|--:|--:|--:|--:|"
	return legend + table(header, b.String())
}

func (r results) clientCell(row, client, event string) string {
	var figures []string
	for _, route := range clients.Routes {
		gaps, recovered := r.clientGaps(row, clientKey(client, route, event))
		figure := formatTenths(gaps.max())
		switch {
		case len(gaps) == 0:
			figure = "–"
		case !recovered:
			figure = "**no recovery**"
		}
		figures = append(figures, figure)
	}
	return strings.Join(figures, " / ")
}

// clientDamage reports the checks of the data.
func (r results) clientDamage() string {
	lost := 0
	var wrong []string
	for _, run := range r.ClientRuns {
		lost += run.Lost
		wrong = append(wrong, run.WrongCopies...)
	}
	if lost == 0 && len(wrong) == 0 {
		return "\nNo acknowledged write was lost, and each process copied an interval, a date and a timestamp with time zone unchanged.\n"
	}
	wrong = slices.Compact(slices.Sorted(slices.Values(wrong)))
	return fmt.Sprintf("\n**%d acknowledged writes were lost, and %d applications changed a value that they copied.** %s\n",
		lost, len(wrong), strings.Join(wrong, ", "))
}
