package web

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"strings"

	"pgha/api"
)

// chooseTarget returns the requested candidate, or else the predicted successor. Without one, the first shows its refusal.
func chooseTarget(s api.Status, candidates []string, requested string) string {
	if slices.Contains(candidates, requested) {
		return requested
	}
	successor, _ := s.Succession().Predict()
	return cmp.Or(successor, candidates[0])
}

// previewSwitchover replaces the outline in p with the daemon's plan or refusal, which the command shows too.
func (s *Server) previewSwitchover(ctx context.Context, p actionPlan, target, actor string) actionPlan {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	p.Others = slices.DeleteFunc(slices.Clone(p.Nodes), func(name string) bool { return name == target })
	p.Nodes = []string{target}
	kind, body := buildRequest(p.Action, target, "")
	req := api.OperationRequest{ID: rand.Text(), Actor: actor, Timeout: fetchTimeout, Request: body, DryRun: true}
	var plan api.Plan
	if err := s.runs.source.Operate(ctx, kind, req, &plan, func(string) {}); err != nil {
		p.Refused = formatSentence(err.Error())
		return p
	}
	plan.Warning = strings.TrimSpace(p.Warning + " " + plan.Warning)
	p.Plan = plan
	return p
}
