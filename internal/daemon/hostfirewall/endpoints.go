package hostfirewall

import (
	"context"
	"net/http"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// Firewall tasks between nodes, witnesses included.
var (
	stateTask = node.Task[node.None, api.FirewallState]{Name: "firewall", Method: http.MethodGet,
		Path: api.PathFirewall, Timeout: requestTimeout, RunsOnWitness: true}
	checkTask = node.Task[checkRequest, api.FirewallVerdict]{Name: "check-firewall",
		Path: "/v1/firewall/check", Timeout: requestTimeout, RunsOnWitness: true}
	trialTask    = node.Task[trial, node.None]{Name: "try-firewall", Path: "/v1/firewall/try", Timeout: requestTimeout, RunsOnWitness: true}
	rollbackTask = node.Task[rollbackRequest, node.None]{Name: "return-firewall",
		Path: "/v1/firewall/return", Timeout: requestTimeout, RunsOnWitness: true}
)

// registerTasks registers the handlers of the firewall tasks.
func (f *Firewall) registerTasks() {
	stateTask.Register(f.n, func(ctx context.Context, _ node.None) (api.FirewallState, error) { return f.State(ctx), nil })
	checkTask.Register(f.n, f.evaluateChange)
	trialTask.Register(f.n, func(ctx context.Context, t trial) (none node.None, err error) { return none, f.startLocalTrial(ctx, t) })
	rollbackTask.Register(f.n, func(ctx context.Context, e rollbackRequest) (none node.None, err error) {
		return none, f.abortLocalTrial(ctx, e.ID, e.Why)
	})
}

// servePlan returns the plan of a change to root on a data node.
func (f *Firewall) servePlan(ctx context.Context, req api.FirewallRequest) (*changePlan, error) {
	if err := f.n.RequireDataNode("cannot change settings"); err != nil {
		return nil, err
	}
	return f.buildPlan(ctx, req)
}

func (f *Firewall) planChange(ctx context.Context, _ *node.Node, req api.FirewallRequest) (api.Plan, error) {
	p, err := f.buildPlan(ctx, req)
	if err != nil {
		return api.Plan{}, err
	}
	return p.FirewallPlan.Plan(), nil
}

func (f *Firewall) planConfirm(ctx context.Context, _ *node.Node, req api.FirewallEnd) (api.Plan, error) {
	c, err := f.prepareConfirm(ctx, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := c.FirewallPlan.Plan()
	p.Title = "Confirm the firewall change and make it permanent"
	return p, nil
}

func (f *Firewall) planCancel(context.Context, *node.Node, api.FirewallEnd) (api.Plan, error) {
	f.mu.Lock()
	t := f.trial
	f.mu.Unlock()
	if t == nil {
		return api.Plan{}, noTrialError()
	}
	return api.Plan{Title: "Roll back the firewall change", Steps: t.What}, nil
}

func noTrialError() error {
	return cluster.Errorf(cluster.CodeConflict, "nothing waits for a confirmation")
}
