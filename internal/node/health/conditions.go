package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node/advice"
	"pgha/internal/pg/patroni"
)

// clusterConditions returns the conditions that make a serving cluster degraded, most urgent first.
// They are decided during an outage too, so that a failover does not appear to resolve them.
func clusterConditions(o observation, f advice.Facts) (out api.Conditions) {
	if e := o.evidence[o.leader]; e != nil && !e.Looked {
		out = append(out, waitCondition(api.CodeInspectionPending, "checking the settings of PostgreSQL on "+o.leader+" for durability").
			On(o.leader).About("settings"))
	}
	// A failed disk and damaged data come before their symptoms, whose remedies would not help.
	out = append(out, o.reported.With(api.CodeDiskFailed)...)
	for _, m := range o.members {
		out = append(out, m.Data.Conditions(m.Name)...)
		out = append(out, lossConditions(o, f, m)...)
	}
	out = slices.Concat(out, o.dates.causes, brokenPaths(o), withReplacement(f, o.dates.unreachable(o.members)), stoppedServers(o, f))
	for _, m := range o.members {
		out = append(out, memberConditions(o, f, m)...)
	}
	others := slices.DeleteFunc(slices.Clone(o.reported), func(c api.Condition) bool { return c.Code == api.CodeDiskFailed })
	out = slices.Concat(out, others, siteConditions(o), topologyConditions(o), mixedVersionsToDo(o.members))
	if o.paused {
		c := api.CodeFailoverPaused.New("automatic failover is paused", "pgha resume")
		out = append(out, c.ShownAs(c.Message+"; when you are done: "+c.Remedy))
	}
	if r := o.restoring; r != nil {
		out = append(out, api.CodeRestoreRunning.New(r.What+" has not finished", advice.FinishRestore(*r, o.members).String()))
	}
	return append(out, o.problems...)
}

// waitCondition returns a condition that ends without an operator.
func waitCondition(code api.Code, message string) api.Condition {
	return code.New(message, "wait").ShownAs("wait: " + message)
}

// memberConditions checks one member's database inspection, replication and etcd link.
func memberConditions(o observation, f advice.Facts, m api.MemberStatus) (out api.Conditions) {
	if m.Unseen > 0 {
		count := fmt.Sprintf("%d databases", m.Unseen)
		if m.Unseen == 1 {
			count = "1 database"
		}
		out = append(out,
			waitCondition(api.CodeInspectionPending, "checking the extensions and locales of "+count+" on "+m.Name).On(m.Name).About(
				"databases"))
	}
	advise := func(code api.Code, state, remedy string) api.Conditions {
		return append(out, code.New(m.Name+" "+state, remedy).On(m.Name).ShownAs(remedy))
	}
	needsSyncReplica := !o.async && !m.Remote && !hasSyncReplica(o.members)
	switch {
	case m.Ahead:
		message := "the primary " + o.leader + " has lost commits that " + m.Name + " still has"
		return append(out, api.CodeCommitsLost.New(message, remedyFor(f, m)).On(o.leader).About(m.Name))
	case m.Astray == patroni.NoSlotForRewind:
		const remedy = "close some client connections, and it rejoins by itself; pgha top lists them"
		return append(out, api.CodeReplicaNotStreaming.New(m.Name+" cannot rejoin"+api.Paren(m.Astray), remedy).On(m.Name))
	case m.Astray != "":
		message := m.Name + " cannot follow the primary any more" + api.Paren(m.Astray)
		return append(out, api.CodeReplicaDiverged.New(message, remedyFor(f, m)).On(m.Name))
	case m.EtcdAway == api.EtcdDeaf:
		return advise(api.CodeEtcdLinkDown, "has no etcd leader",
			"fix the link between "+m.Name+" and etcd's leader "+etcdLeader(o.members))
	case o.leader == "" || m.Name == o.leader:
	case m.NotStreaming && m.StreamError != "":
		message := m.Name + " does not stream from the primary" + api.Paren(m.StreamError)
		const remedy = "if that lasts, check the network, and run on that node: pgha logs postgres"
		return append(out, api.CodeReplicaNotStreaming.New(message, remedy).On(m.Name))
	case m.NotStreaming:
		return advise(api.CodeReplicaNotStreaming, "does not stream from the primary",
			"wait until "+m.Name+" streams; if it does not, run on that node: pgha logs postgres")
	case needsSyncReplica && m.Reachable && m.Postgres == api.Replica && m.Maintenance == nil && m.EtcdAway == "":
		return advise(api.CodeReplicaNotInSync, "is not in sync", "wait until "+m.Name+" is in sync (lag "+api.LagText(m.LagBytes)+")")
	}
	return out
}

// topologyConditions checks that there are enough data nodes and voters for automatic failover.
func topologyConditions(o observation) api.Conditions {
	members := o.members
	if slices.ContainsFunc(members, func(m api.MemberStatus) bool { return m.Name == o.leader && m.Site != o.sites.active }) {
		return nil // the votes follow when the site move has finished
	}
	const addWitness = advice.AddWitness
	data, learners := 0, 0
	for _, m := range members {
		if m.Remote {
			continue
		}
		if m.Role != cluster.RoleWitness {
			data++
		}
		if m.Etcd == api.EtcdLearner {
			learners++
		}
	}
	switch voters, _ := api.CountVoters(members); {
	case data == 1:
		c := api.CodeSingleDataNode.New("there is only one data node: if it is lost, the data is lost", advice.AddDataNode)
		if slices.ContainsFunc(members, isRemoteReplica) {
			c.Message = "the active site has only one data node: if it is lost, only an asynchronous remote copy remains"
			return api.Conditions{c.ShownAs("add a second data node to the active site: " + c.Remedy)}
		}
		return api.Conditions{c.ShownAs("add a second data node: " + c.Remedy)}
	case voters == 1 && learners < 2:
		c := api.CodeNoWitness.New("there is no witness: automatic failover is off", addWitness)
		return api.Conditions{c.ShownAs("automatic failover is off: add a witness" + api.Paren(addWitness))}
	case voters == 1:
		c := api.CodeVotersPending.New("only one node votes so far: automatic failover is off",
			"wait until all are in sync: pgha status")
		return api.Conditions{c.ShownAs("wait: the new members become voters when both are in sync")}
	case voters > 0 && voters%2 == 0: // no voters are known while the local etcd member is down
		c := api.CodeEvenVoters.New(fmt.Sprintf("%d nodes vote, and the loss of either half stops the cluster", voters), addWitness)
		return api.Conditions{c.ShownAs(c.Message + ": add a member" + api.Paren(addWitness))}
	}
	return nil
}

// unreachableMembers returns a condition for each member whose daemon may be down. They share one line.
func unreachableMembers(members []api.MemberStatus) (out api.Conditions) {
	for _, step := range advice.StartHosts(unreachableNames(members, func(m api.MemberStatus) bool { return !isCutOff(m) })...) {
		c := api.CodeMemberUnreachable.New(step.Node+" does not answer", advice.StartRemedy)
		out = append(out, c.On(step.Node).ShownAs(step.Text))
	}
	return out
}

// stoppedServers returns a condition for each reachable data node without a running PostgreSQL.
func stoppedServers(o observation, f advice.Facts) (out api.Conditions) {
	for _, m := range o.members {
		if !m.Reachable || m.Role != cluster.RoleData || m.Postgres != "" {
			continue
		}
		remedy := cmp.Or(m.StartFailure, "see why on "+m.Name+": pgha logs patroni")
		if steps := advice.ForMember(f, m); len(steps) > 1 && m.StartCommand == "" {
			remedy += "; " + steps[1:].String()
		}
		if m.IsWorking(m.Work.Kind) && m.StartFailure == "" {
			remedy = "wait for its " + string(m.Work.Kind)
		}
		if m.Astray != "" && m.Astray != patroni.NoSlotForRewind && m.StartFailure == "" && f.Primary != "" {
			remedy = remedyFor(f, m)
		}
		if o.paused { // a paused Patroni starts nothing
			remedy = "pgha resume starts it"
		}
		c := api.CodePostgresStopped.New(m.DescribeStopped(), remedy).On(m.Name)
		if causes := lossConditions(o, f, m); len(causes) > 0 {
			c.Remedy, c.Text = causes[0].Remedy, causes[0].String()
		}
		out = append(out, c)
	}
	return out
}

// verdictConditions returns all conditions behind a verdict: the outage, if any, then faults and their risk to commits.
func verdictConditions(o observation, v verdict) (out api.Conditions) {
	if v.outage != "" {
		out = append(out, v.outage.New(v.text, strings.Join(v.todo, "; ")).CriticalIf(v.health == api.NoLeader))
	}
	out = append(out, v.conditions...)
	for _, m := range o.members {
		if m.LacksCommits && !m.Remote {
			message := m.Name + " " + api.LacksCommitsText
			out = append(out, api.CodeCommitsMissing.New(message, "pgha help when-no-replica-is-promoted").On(m.Name))
		}
	}
	// A single data node and unsafe settings have conditions of their own.
	if v.durability.AtRisk && len(v.durability.Weakened) == 0 && !out.Has(api.CodeSingleDataNode) {
		out = append(out, api.CodeCommitsAtRisk.New(v.durability.Text, "pgha doctor"))
	}
	return out
}
