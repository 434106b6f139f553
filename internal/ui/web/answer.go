package web

import (
	"cmp"
	"slices"

	"pgha/api"
	"pgha/internal/ui/prose"
)

// pageTone names the colour of the page's heading and icon, which is that of the most severe condition.
func pageTone(s api.Status) string {
	writes := prose.AnswerWrites(s).Class
	switch {
	case writes == "no":
		return "no-leader"
	case slices.ContainsFunc(s.Conditions, func(c api.Condition) bool { return c.Severity == api.SeverityCritical }):
		return "critical"
	case s.Health == api.Unknown:
		return "unknown"
	case s.Health == api.Healthy && writes == "yes":
		return "healthy"
	}
	return "degraded"
}

// advice is a line of the to-do list, with the severity of its condition if it has one.
type advice struct {
	Severity api.Severity
	Text     []prose.Span
}

// buildToDo returns the remedies, the most severe first. Lines of one severity keep their order, in which causes precede symptoms.
func buildToDo(s api.Status, commands prose.CommandFinder) (out []advice) {
	for _, line := range s.ToDo {
		out = append(out, advice{prose.ConditionOf(s, line).Severity, commands.SplitAdvice(s, line)})
	}
	unrated := api.SeverityCritical // the steps that end an outage have no conditions of their own
	if s.Health == api.Degraded {
		unrated = api.SeverityWarning
	}
	order := []api.Severity{api.SeverityCritical, api.SeverityWarning, api.SeverityNote}
	rank := func(a advice) int { return slices.Index(order, cmp.Or(a.Severity, unrated)) }
	slices.SortStableFunc(out, func(a, b advice) int { return rank(a) - rank(b) })
	return out
}
