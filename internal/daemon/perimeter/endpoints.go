package perimeter

import (
	"context"
	"net/http"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// What nodes ask of each other's firewalls, of a witness too.
var (
	stateTask  = node.Task[node.None, api.FirewallState]{Name: "firewall", Method: http.MethodGet, Path: api.PathFirewall, Timeout: askTimeout, RunsOnWitness: true}
	checkTask  = node.Task[check, api.FirewallVerdict]{Name: "check-firewall", Path: "/v1/firewall/check", Timeout: askTimeout, RunsOnWitness: true}
	tryTask    = node.Task[trial, node.None]{Name: "try-firewall", Path: "/v1/firewall/try", Timeout: askTimeout, RunsOnWitness: true}
	returnTask = node.Task[trialEnd, node.None]{Name: "return-firewall", Path: "/v1/firewall/return", Timeout: askTimeout, RunsOnWitness: true}
)

// Serve has this node do them.
func (f *Firewall) Serve() {
	stateTask.Register(f.n, func(ctx context.Context, _ node.None) (api.FirewallState, error) { return f.State(ctx), nil })
	checkTask.Register(f.n, f.verdict)
	tryTask.Register(f.n, func(ctx context.Context, t trial) (none node.None, err error) { return none, f.tryHere(ctx, t) })
	returnTask.Register(f.n, func(ctx context.Context, e trialEnd) (none node.None, err error) {
		return none, f.drop(ctx, e.ID, e.Why)
	})
}

// Operations are what can be asked for that changes the firewalls of all nodes.
func (f *Firewall) Operations() []ops.Spec {
	const needs = ops.Lock | ops.DataNode
	return []ops.Spec{
		ops.Implement(api.OpFirewall, needs, f.foretell, f.change),
		ops.Implement(api.OpFirewallConfirm, needs, f.foretellConfirm, f.confirm),
		ops.Implement(api.OpFirewallCancel, needs, f.foretellCancel, f.cancel),
	}
}

// Endpoints are where they ask, and what the command line asks of all.
func (f *Firewall) Endpoints(n *node.Node) []node.Endpoint {
	return []node.Endpoint{
		stateTask.Endpoint(n, node.Members),
		checkTask.Endpoint(n, node.DataMembers),
		tryTask.Endpoint(n, node.DataMembers),
		returnTask.Endpoint(n, node.DataMembers),
		node.Operator.Allow("GET "+api.PathFirewall, func(w http.ResponseWriter, r *http.Request) { api.Reply(w, f.view(r.Context()), nil) }),
		node.Operator.Allow("POST "+api.PathFirewall+"/plan", api.Answers(f.planHere)),
	}
}

// planHere tells what a change would do, for root on a data node.
func (f *Firewall) planHere(ctx context.Context, req api.FirewallRequest) (*plan, error) {
	if err := f.n.RequireDataNode("cannot change settings"); err != nil {
		return nil, err
	}
	return f.plan(ctx, req)
}

// foretell says what a change would come to.
func (f *Firewall) foretell(ctx context.Context, _ *node.Node, req api.FirewallRequest) (api.Plan, error) {
	p, err := f.plan(ctx, req)
	if err != nil {
		return api.Plan{}, err
	}
	return p.FirewallPlan.Plan(), nil
}

func (f *Firewall) foretellConfirm(ctx context.Context, _ *node.Node, req api.FirewallEnd) (api.Plan, error) {
	c, err := f.toConfirm(ctx, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := c.FirewallPlan.Plan()
	p.Title = "Confirm the change of the firewall: it stays"
	return p, nil
}

func (f *Firewall) foretellCancel(context.Context, *node.Node, api.FirewallEnd) (api.Plan, error) {
	f.mu.Lock()
	t := f.trial
	f.mu.Unlock()
	if t == nil {
		return api.Plan{}, nothingOnTrial()
	}
	return api.Plan{Title: "Take back the change of the firewall", Steps: t.What}, nil
}

func nothingOnTrial() error {
	return cluster.Refusal(cluster.CodeConflict, "nothing waits for a confirmation")
}
