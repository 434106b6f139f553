package main

import (
	"errors"
	"fmt"
	"strings"
)

// quietGoal limits the ratio of two systems' CPU time on the primary's host.
type quietGoal struct {
	title, system, reference string
	limit                    float64
}

var quietGoals = []quietGoal{
	{"pgha ÷ pgha 0.4.0", "pgha", baselineSystem, 0.4},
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

// checkQuietGoals returns an error that lists the missed goals of ROWS=quiet.
func (r results) checkQuietGoals() error {
	var missed []error
	for _, g := range quietGoals {
		if ratio := g.ratio(r); ratio > g.limit {
			missed = append(missed, fmt.Errorf("idle CPU has missed its goal: %s is %.3f, above %.2f", g.title, ratio, g.limit))
		}
	}
	return errors.Join(missed...)
}

// quietSection renders the measurements of ROWS=quiet.
func (r results) quietSection() string {
	if len(r.cost("pgha", costHostCPU, onPrimary)) == 0 {
		return ""
	}
	var rows, goals strings.Builder
	addRow := func(title, subject string) {
		rows.WriteString("| " + title + " |")
		for _, system := range []string{"pgha", pooledSystem, baselineSystem, "stock", tunedSystem} {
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
		verdict := ""
		if g.ratio(r) > g.limit {
			verdict = ": **missed**"
		}
		fmt.Fprintf(&goals, "| %s | %.2f | at most %.2f%s |\n", g.title, g.ratio(r), g.limit, verdict)
	}
	return table("| % of one core | pgha | with the pooler | pgha 0.4.0 | packages | tuned packages |\n|---|--:|--:|--:|--:|--:|", rows.String()) +
		table("| the primary's host | ratio | goal |\n|---|--:|---|", goals.String())
}
