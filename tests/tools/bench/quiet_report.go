package main

import (
	"fmt"
	"strings"
)

// quietGoal limits the ratio of two systems' CPU time on the primary's host.
type quietGoal struct {
	title, system, reference string
	limit                    float64
}

var quietGoals = []quietGoal{
	{"pgha ÷ tuned packages", "pgha", tunedSystem, 1.1},
	{"with the pooler ÷ without", pooledSystem, "pgha", 1.15},
}

// ratio returns 0 if the systems were not measured.
func (g quietGoal) ratio(r results) float64 {
	reference := r.cost(g.reference, costHostCPU, onPrimary).median()
	if reference == 0 {
		return 0
	}
	return r.cost(g.system, costHostCPU, onPrimary).median() / reference
}

// quietSection renders the measurements of ROWS=quiet.
func (r results) quietSection() string {
	if len(r.cost("pgha", costHostCPU, onPrimary)) == 0 {
		return ""
	}
	var rows, goals strings.Builder
	addRow := func(title, subject string) {
		rows.WriteString("| " + title + " |")
		for _, system := range []string{"pgha", pooledSystem, "stock", tunedSystem} {
			rows.WriteString(" " + r.cost(system, costHostCPU, subject).summary("", formatShort) + " |")
		}
		rows.WriteString("\n")
	}
	addRow("**the primary's host**", onPrimary)
	for _, program := range []string{programPgha, programPostgres, programPatroni, programHAProxy, programOther} {
		addRow("of which "+program, program)
	}
	addRow("the replica's host", onReplica)
	addRow("the witness", onWitness)
	for _, g := range quietGoals {
		if ratio := g.ratio(r); ratio > 0 {
			fmt.Fprintf(&goals, "| %s | %.2f | at most %.2f%s |\n", g.title, ratio, g.limit, missedUnless(ratio <= g.limit))
		}
	}
	return table("| % of one core | pgha | with the pooler | packages | tuned packages |\n|---|--:|--:|--:|--:|", rows.String()) +
		table("| the primary's host | ratio | goal |\n|---|--:|---|", goals.String())
}
