package restart

import (
	"context"
	"fmt"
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
	return p.describe(o), err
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
