package restart

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
)

func planRestart(ctx context.Context, n *node.Node, req api.RestartRequest) (api.Plan, error) {
	o, err := observeRestart(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	p, err := decideRestart(o, req)
	if err == nil {
		err = p.requireReady(ctx, n)
	}
	plan := p.describe(o)
	if err == nil {
		plan.Steps = append(plan.Steps, switchover.DescribeEndedWork(ctx, n, p.disconnectedNodes(o)...)...)
	}
	return plan, err
}

// requireReady fails if PostgreSQL would not start again on a node of the plan.
func (p restartPlan) requireReady(ctx context.Context, n *node.Node) error {
	return n.RequireReady(ctx, node.StepRestart, slices.Concat(p.replicas, p.replicasAfter, []string{p.primary})...)
}

// disconnectedNodes returns the nodes whose sessions end. The readers of a replica are disconnected when it is promoted.
func (p restartPlan) disconnectedNodes(o restartObservation) []string {
	names := slices.Concat(p.replicas, p.replicasAfter)
	if p.primary != "" {
		names = append(names, p.primary)
	}
	if to, err := switchover.Decide(o.Observation, ""); p.primary != "" && p.switchOver && err == nil {
		names = append(names, to)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (p restartPlan) describe(o restartObservation) api.Plan {
	out := api.Plan{Title: "Restart PostgreSQL"}
	step := func(format string, args ...any) { out.Steps = append(out.Steps, fmt.Sprintf(format, args...)) }
	for _, name := range p.replicas {
		step("%s restarts; the command waits until it streams again.", name)
	}
	switch {
	case p.primary == "":
	case p.switchOver:
		to, _ := switchover.Decide(o.Observation, "") // already checked by decideRestart
		move := api.SwitchoverPlan(p.primary, to)
		step("%s switches the primary over to %s, and restarts.", p.primary, to)
		out.Clients = move.Clients
	default:
		step("%s, the primary, restarts in place.", p.primary)
		out.Clients = "Sessions are disconnected, and writes fail until PostgreSQL is back: for seconds, or minutes after heavy writes."
		out.Warning = fmt.Sprintf("pgha restart --rolling %s switches over first.", p.primary)
		if len(p.decreased) > 0 {
			out.Warning = fmt.Sprintf("%s cannot switch over: replicas can lower %s only after the primary.",
				p.primary, strings.Join(p.decreased, ", "))
		}
	}
	for _, name := range p.replicasAfter {
		step("%s restarts; the command waits until it streams again.", name)
	}
	for _, name := range p.processNodes {
		step("%s restarts %s with the new version; PostgreSQL keeps running.", name, strings.Join(o.pendingProcesses[name], " and "))
	}
	return out
}

func planReload(_ context.Context, n *node.Node, req api.ReloadRequest) (api.Plan, error) {
	if _, err := reloadTargets(n, req); err != nil {
		return api.Plan{}, err
	}
	return api.ReloadPlan(req.Node), nil
}
