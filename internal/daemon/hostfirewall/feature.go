package hostfirewall

import (
	"context"
	"net/http"
	"slices"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the firewall and its changes on all nodes. addUFWRule is called when ufw lacks pgha's rule.
func (f *Firewall) Feature(addUFWRule func(context.Context) error) ops.Feature {
	const needs = ops.Lock | ops.DataNode
	follower := &ufwFollower{firewall: f, addRule: addUFWRule}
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
		Tasks:     f.registerTasks,
		Loops:     ops.Loops{"watch firewall": f.Watch},
		DataLoops: ops.Loops{"watch containers": f.watchContainers},
		Jobs: []schedule.Job{
			{Name: "follow a firewall trial", While: f.hasTrial, Every: trialCheckInterval, Run: f.followTrial},
			{Name: "scan sshd and other firewalls", While: f.hasTable, Every: hostScanInterval, Sooner: f.scanSooner, Run: f.runScan},
			{Name: "follow ufw", While: f.hasTable, Every: ufwCheckInterval, Run: follower.run},
			{Name: "check the source address", Every: sourceCheckInterval, Run: f.runSourceCheck},
		},
		Report: func(_ context.Context, r *api.Report) {
			r.Conditions = slices.Concat(r.Conditions, f.Conditions(), f.containerConditions())
		},
	}
}
