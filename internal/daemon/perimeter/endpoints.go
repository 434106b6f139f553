package perimeter

import (
	"context"
	"net/http"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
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

// Feature declares the firewall and its changes on all nodes. addUFWRule is called when ufw lacks pgha's rule.
func (f *Firewall) Feature(addUFWRule func(context.Context) error) ops.Feature {
	const needs = ops.Lock | ops.DataNode
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpFirewall, needs, f.planChange, f.runChange),
			ops.Implement(api.OpFirewallConfirm, needs, f.planConfirm, f.runConfirm),
			ops.Implement(api.OpFirewallCancel, needs, f.planCancel, f.runCancel),
		},
		Endpoints: []node.Endpoint{
			stateTask.Endpoint(f.n, node.Members),
			checkTask.Endpoint(f.n, node.DataMembers),
			trialTask.Endpoint(f.n, node.DataMembers),
			rollbackTask.Endpoint(f.n, node.DataMembers),
			node.Operator.Allow("GET "+api.PathFirewall,
				func(w http.ResponseWriter, r *http.Request) { api.Reply(w, f.clusterView(r.Context()), nil) }),
			node.Operator.Allow("POST "+api.PathFirewall+"/plan", api.Answers(f.servePlan)),
		},
		Tasks: f.registerTasks,
		Loops: ops.Loops{
			"watch firewall":          f.Watch,
			"look after the firewall": f.Run,
			"follow ufw":              func(ctx context.Context) error { return f.FollowUFW(ctx, addUFWRule) },
		},
		Report: func(_ context.Context, r *api.Report) { r.Conditions = append(r.Conditions, f.Conditions()...) },
	}
}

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
