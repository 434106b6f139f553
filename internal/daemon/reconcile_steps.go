package daemon

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/daemon/server"
	"pgha/internal/node"
)

// reconcileStep is one step of a reconcile round.
type reconcileStep struct {
	part api.Code // an error of run is reported under this name
	// appliesSettings means that the node does not confirm a settings revision while this part has a problem.
	appliesSettings bool
	requires        []api.Code // the step is skipped if one of these parts failed in this round
	run             func() error
}

// commonSteps returns the steps of every node, in order.
func (d *Daemon) commonSteps(ctx context.Context, w node.World) []reconcileStep {
	return []reconcileStep{
		{part: api.CodeFirewall, appliesSettings: true, run: func() error { return d.firewall.Enforce(ctx) }},
		{part: api.CodeMemberRoles, run: func() error { return unverifiedMembersError(w.Members) }},
		{part: api.CodeCredentials, run: func() error { return server.ForgedCredentialsError(w.Forged) }},
		{part: api.CodeGeneration, run: func() error { return d.selfFence.Reconcile(w) }},
		{part: api.CodeCA, run: func() error { return d.secrets.ApplyCA(w) }},
		{part: api.CodeCertificates, appliesSettings: true, run: func() error { return d.secrets.Renew(ctx, w) }},
	}
}

// dataSteps returns the additional steps of a data node, in order.
func (d *Daemon) dataSteps(ctx context.Context, w node.World) []reconcileStep {
	return []reconcileStep{
		{part: api.CodeUnsignedSettings, run: func() error { return d.settings.Authenticate(ctx, w) }},
		{part: api.CodeHBA, run: func() error { return hbaLockoutError(w) }},
		{part: api.CodeServerCert, run: func() error { return d.secrets.WriteServerCert(w, d.Clocks().Credible(d.Config.Name)...) }},
		{part: api.CodePooler, appliesSettings: true, run: func() error { return d.programs.ReconcilePooler(ctx, w) }},
		{part: api.CodePoolerQueue, run: func() error { return d.programs.CheckPoolerQueues(ctx) }},
		{part: api.CodeBackups, run: func() error { return d.backups.Reconcile(ctx) }},  // before PostgreSQL gets its archive_command
		{part: api.CodeRestore, run: func() error { return d.restores.Reconcile(ctx) }}, // before Patroni starts
		{part: api.CodeMajorUpgradeNode, run: func() error { return d.majorUpgrades.Reconcile(ctx) }},
		{part: api.CodePatroniConfiguration, appliesSettings: true, run: func() error { return d.programs.ReconcilePatroni(ctx, w) }},
		{part: api.CodeHAProxyConfiguration, appliesSettings: true, run: func() error { return d.programs.ReconcileHAProxy(ctx, w) }},
		{part: api.CodePoolerStop, run: func() error { return d.programs.RemoveDisabledPooler(ctx, w) }},
		{
			part: api.CodeRotation, requires: []api.Code{api.CodePatroniConfiguration, api.CodeHAProxyConfiguration},
			run: func() error { return d.secrets.ConfirmRotation(ctx, w) },
		},
		{
			part: api.CodeServerCertReload, requires: []api.Code{api.CodeServerCert, api.CodePatroniConfiguration},
			run: func() error { return d.secrets.LoadServerCert(ctx, w) },
		},
		{part: api.CodeSharedSecrets, run: func() error { return d.members.PublishInitTokens(ctx, w) }},
		{part: api.CodeGate, appliesSettings: true, run: func() error { return d.keeper.Reconcile(ctx, w) }},
	}
}

// runSteps runs the steps in order, records each result and returns the failed parts. A skipped step keeps its last result.
func (d *Daemon) runSteps(ctx context.Context, steps []reconcileStep) (failed []api.Code) {
	for _, step := range steps {
		if slices.ContainsFunc(step.requires, func(part api.Code) bool { return slices.Contains(failed, part) }) {
			continue
		}
		err := step.run()
		if err != nil {
			failed = append(failed, step.part)
		}
		d.ProblemContext(ctx, step.part, err)
	}
	return failed
}

// settingsParts returns the parts that apply the cluster's settings.
func (d *Daemon) settingsParts() (parts []api.Code) {
	ctx, w := context.Background(), node.World{} // no step runs
	for _, step := range append(d.commonSteps(ctx, w), d.dataSteps(ctx, w)...) {
		if step.appliesSettings {
			parts = append(parts, step.part)
		}
	}
	return parts
}
