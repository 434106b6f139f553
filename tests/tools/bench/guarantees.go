package main

import (
	"errors"
	"slices"
)

// checkGuarantees returns an error that lists pgha's failures that are no matter of speed.
func (r results) checkGuarantees() error {
	var broken []error
	const lost, splitBrain, noRecovery = "lost commits", "split-brain", "no recovery"
	note := func(row, failure string, happened bool) {
		if happened {
			broken = append(broken, errors.New(row+": "+failure))
		}
	}
	for _, s := range scenarios {
		for _, run := range r.runsFor("pgha", s.name) {
			note(s.name, lost, run.Lost > 0)
			note(s.name, splitBrain, run.SplitBrain > 0)
			note(s.name, noRecovery, run.Broken != "")
			note(s.name, "clients saw errors", run.Errors > 0 && s.noErrors)
		}
	}
	for _, row := range busyRows {
		note(row.name, lost, r.cost("pgha", figureLost, row.name).max() > 0)
		note(row.name, splitBrain, r.cost("pgha", figureSplitBrain, row.name).max() > 0)
	}
	for _, run := range slices.Concat(r.clientRunsFor(clientsDirect), r.clientRunsFor(clientsPooled), r.clientRunsFor(clientsAlone)) {
		note(run.Row, lost, run.Lost > 0)
		note(run.Row, noRecovery, len(run.Unrecovered) > 0)
		note(run.Row, "changed values", len(run.WrongCopies) > 0)
	}
	return errors.Join(broken...)
}
