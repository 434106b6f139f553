package main

import (
	"fmt"
	"slices"
	"strings"
)

// environments returns each build and machine that a result was measured with.
func (r results) environments() (all []string) {
	for _, run := range r.Runs {
		all = append(all, run.On)
	}
	for _, c := range r.Costs {
		all = append(all, c.On)
	}
	for _, s := range r.Stresses {
		all = append(all, s.On)
	}
	for _, run := range r.ScaleRuns {
		all = append(all, run.On)
	}
	for _, run := range r.ClientRuns {
		all = append(all, run.On)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// hasOtherEnvironment reports whether a result is of another build or machine.
func (r results) hasOtherEnvironment(environment string) bool {
	return slices.ContainsFunc(r.environments(), func(other string) bool { return other != environment })
}

func (r results) buildLine() string {
	all := r.environments()
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf("\nMeasured with %s.\n", strings.Join(all, ", and with "))
}
