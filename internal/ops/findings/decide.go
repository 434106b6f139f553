package findings

import (
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
)

const maxDuration = 365 * 24 * time.Hour

// change holds the list to store, and the acknowledgements that a request has added, renewed or ended.
type change struct{ all, changed []api.Acknowledgement }

// decideChange acknowledges only present findings, so that a later one with the same code is reported. It drops expired entries.
func decideChange(stored []api.Acknowledgement, present api.Conditions, req api.AcknowledgeRequest, now time.Time) (change, error) {
	if req.For < 0 || req.For > maxDuration {
		return change{}, cluster.Errorf(cluster.CodeBadRequest, "the time must be between 0 and 365 days, such as --for 7d")
	}
	if req.Code.Info().Class != api.ClassApplication && req.Code != api.ChecklistCode {
		return change{}, cluster.Errorf(cluster.CodeBadRequest, "%q is not the code of a finding about the application: %s",
			req.Code, listChoices(present))
	}
	selected := slices.DeleteFunc(withoutNodes(present.With(req.Code)), func(f api.Condition) bool {
		return req.Subject != "" && !f.HasSubject(req.Subject)
	})
	selects := func(a api.Acknowledgement) bool {
		isPresent := slices.ContainsFunc(selected, func(f api.Condition) bool { return f.HasSubject(a.Subject) })
		return a.Code == req.Code && (isPresent || req.For == 0 && (req.Subject == "" || a.Subject == req.Subject))
	}
	c := change{changed: []api.Acknowledgement{}}
	for _, a := range stored {
		switch {
		case !now.Before(a.Until):
		case !selects(a):
			c.all = append(c.all, a)
		case req.For == 0:
			a.Until = time.Time{}
			c.changed = append(c.changed, a)
		}
	}
	if req.For == 0 {
		return c, nil
	}
	for _, f := range selected {
		a := api.Acknowledgement{Code: f.Code, Subject: f.Subject, Severity: f.Severity, Until: now.Add(req.For).UTC()}
		c.changed = append(c.changed, a)
	}
	if len(c.changed) == 0 {
		return change{}, cluster.Errorf(cluster.CodeConflict, "there is no finding %s%s: %s",
			req.Code, api.Paren(req.Subject), listChoices(present))
	}
	c.all = append(c.all, c.changed...)
	return c, nil
}

// withoutNodes merges the findings that differ only in their node.
func withoutNodes(present api.Conditions) (out api.Conditions) {
	for _, f := range present {
		out = append(out, f.On(""))
	}
	return out.Merged()
}

// listChoices returns the arguments that select each of the findings.
func listChoices(present api.Conditions) string {
	if len(present) == 0 {
		return "the cluster has nothing to acknowledge"
	}
	var choices []string
	for _, f := range withoutNodes(present) {
		choice := string(f.Code)
		if f.Subject != "" {
			choice += " " + remedy.Quote(f.Subject)
		}
		choices = append(choices, api.Printable(choice))
	}
	return "choose from " + strings.Join(choices, ", ")
}
