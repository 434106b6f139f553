package daemon

import (
	"context"
	"slices"

	"pgha/internal/daemon/server"
	"pgha/internal/node"
)

const partPatroniConfig, partHAProxyConfig = "patroni configuration", "haproxy configuration"

// reconcileStep is one step of a reconcile round.
type reconcileStep struct {
	part string // an error of run is reported under this name
	// appliesSettings means that the node does not confirm a settings revision while this part has a problem.
	appliesSettings bool
	requires        []string // the step is skipped if one of these parts failed in this round
	run             func() error
}

// commonSteps returns the steps of every node, in order.
func (n *Daemon) commonSteps(ctx context.Context, w node.World) []reconcileStep {
	return []reconcileStep{
		{part: "firewall", appliesSettings: true, run: func() error { return n.firewall.Enforce(ctx) }},
		{part: "members' roles", run: func() error { return unproven(w.Members) }},
		{part: "credentials", run: func() error { return server.ForgedCredentials(w.Forged) }},
		{part: "generation", run: func() error { return n.standing.Follow(w) }},
		{part: "CA", run: func() error { return n.secrets.FollowCA(w) }},
		{part: "certificates", appliesSettings: true, run: func() error { return n.secrets.Renew(ctx, w) }},
	}
}

// dataSteps returns the additional steps of a data node, in order.
func (n *Daemon) dataSteps(ctx context.Context, w node.World) []reconcileStep {
	return []reconcileStep{
		{part: "pg_hba", run: func() error { return shutOut(w) }},
		{part: "pooler", appliesSettings: true, run: func() error { return n.programs.ReconcilePooler(ctx, w) }},
		{part: "pooler's clients", run: func() error { return n.programs.PoolerQueues(ctx) }},
		{part: "backups", run: func() error { return n.backups.Follow(ctx) }},  // before PostgreSQL gets its archive_command
		{part: "restore", run: func() error { return n.restores.Follow(ctx) }}, // before Patroni starts
		{part: "upgrade of PostgreSQL", run: func() error { return n.majors.Follow(ctx) }},
		{part: partPatroniConfig, appliesSettings: true, run: func() error { return n.programs.ReconcilePatroni(ctx, w) }},
		{part: partHAProxyConfig, appliesSettings: true, run: func() error { return n.programs.ReconcileHAProxy(ctx, w) }},
		{part: "pooler's end", run: func() error { return n.programs.EndPooler(ctx, w) }},
		{part: "rotation", requires: []string{partPatroniConfig, partHAProxyConfig}, run: func() error { return n.secrets.Confirm(ctx, w) }},
		{part: "shared secrets", run: func() error { return n.members.Offer(ctx, w) }},
		{part: "gate", appliesSettings: true, run: func() error { return n.keeper.Reconcile(ctx, w) }},
	}
}

// runSteps runs the steps in order, records each result and returns the failed parts. A skipped step keeps its last result.
func (n *Daemon) runSteps(ctx context.Context, steps []reconcileStep) (failed []string) {
	for _, step := range steps {
		if slices.ContainsFunc(step.requires, func(part string) bool { return slices.Contains(failed, part) }) {
			continue
		}
		err := step.run()
		if err != nil {
			failed = append(failed, step.part)
		}
		n.PartProblem(ctx, step.part, err)
	}
	return failed
}

// settingsParts returns the parts that apply the cluster's settings.
func (n *Daemon) settingsParts() (parts []string) {
	ctx, w := context.Background(), node.World{} // no step runs
	for _, step := range append(n.commonSteps(ctx, w), n.dataSteps(ctx, w)...) {
		if step.appliesSettings {
			parts = append(parts, step.part)
		}
	}
	return parts
}
