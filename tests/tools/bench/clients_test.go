package main

import (
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/clients"
)

func TestClientSection(t *testing.T) {
	newRun := func(row string, results ...clients.Result) ClientRun {
		run := ClientRun{Row: row, Gaps: map[string]Millis{}}
		run.add(eventPrimary, results)
		return run
	}
	recovered := func(client string, route clients.Route, gap time.Duration) clients.Result {
		return clients.Result{Client: client, Route: route, Recovered: true, Gap: gap * time.Second}
	}
	r := results{ClientRuns: []ClientRun{
		newRun(clientsDirect, recovered("psycopg2", clients.HostList, 10), recovered("psycopg2", clients.Floating, 3)),
		newRun(clientsDirect, recovered("psycopg2", clients.HostList, 13), recovered("psycopg2", clients.Floating, 2)),
		newRun(clientsPooled, clients.Result{Client: "rails", Route: clients.LoadBalancer, NewProcess: true, Lost: 2, WrongCopy: "no row"}),
		newRun(clientsStock, recovered("psycopg2", clients.HostList, 40)),
	}}
	got := r.clientSection()
	for _, want := range []string{
		"| list of hosts | **pgha** | 2 | 11.5 s (10.0–13.0) |\n| list of hosts | packages | 1 | 40.0 s |\n",
		"| psycopg2 | off | – / – / – | 13.0 / 3.0 / – |",
		"| rails | transaction | – / – / – | – / – / – | – / – / – | – / – / **no recovery** |\n",
		"**2 acknowledged writes were lost, and 1 applications changed a value that they copied.** rails/balancer/new-process\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("it lacks %q:\n%s", want, got)
		}
	}
	pending := (&progress{results: r}).pendingClientTasks(options{clients: clientRows, systems: []string{"pgha"}, runs: 2})
	if len(pending) != 2 || pending[0].row != clientsPooled {
		t.Errorf("two runs need the tasks %v, want %s and %s", pending, clientsPooled, clientsAlone)
	}
}
