package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/pgprogress"
)

// decideFromState is [Decide] without the causes that the members have found.
func decideFromState(f Facts) api.NextSteps {
	self := f.member(f.Self)
	switch {
	case self.OutOfService == api.CodeGenerationReplaced, self.OutOfService == api.CodeRemoved:
		return afterExclusion(self)
	case f.Primary != "" && self.OutOfService != "":
		return ForMember(f, self)
	case f.Primary != "" && f.Quorum == QuorumPresent && f.BlockingRestore == nil && f.BlockingUpgrade == nil:
		return restoreRedundancy(f)
	case len(f.LockedOut) > 0: // the members that seem lost may be serving
		return removeObstacles(f)
	case len(cutOffMembers(f)) > 0:
		return repairPaths(f)
	case IsSiteLost(f.Members):
		return afterSiteLoss(f)
	case f.Quorum == QuorumUnknown, f.Quorum == QuorumElsewhere:
		return learnState(f)
	case f.Quorum == QuorumElecting:
		return wait("wait a few seconds; if this persists: pgha logs etcd")
	case f.Quorum == QuorumLost:
		return regainQuorum(f)
	case f.BlockingRestore != nil:
		return FinishRestore(*f.BlockingRestore, f.Members)
	case f.BlockingUpgrade != nil:
		return finishUpgrade(f)
	}
	return regainPrimary(f)
}

// afterExclusion is for a node without which the cluster has gone on. Only the operator knows whether that was intended.
func afterExclusion(self api.MemberStatus) api.NextSteps {
	reset := run(self.Name, "pgha reset")
	if self.OutOfService == api.CodeRemoved {
		reset.Text = config.RemovalRemedy
		return api.NextSteps{reset}
	}
	reset.Loses = "the commits that only this generation has"
	reset.Text = "if the new generation is the real cluster, run pgha reset here, which moves the data aside, " +
		"and join again with a token from there (pgha token create)"
	overrule := run(self.Name, "pgha recover quorum --overrule")
	overrule.Loses = "the commits of the new generation"
	overrule.Text = "if it was a cloned VM or a mistake, power it off, give up its commits, and run on the last primary: " + overrule.Command
	if !isDataNode(self) {
		overrule = api.NextStep{Action: api.StepAskNode, Text: overrule.Text}
	}
	return api.NextSteps{reset, overrule}
}

func removeObstacles(f Facts) (steps api.NextSteps) {
	for _, c := range f.Obstacles {
		steps = append(steps, api.NextStep{Action: api.StepRepairHost, Node: c.Node, Text: c.String()})
	}
	return append(steps, askNode(f.LockedOut[0]))
}

// learnState is for a node that cannot read the cluster's state, although others may.
func learnState(f Facts) (steps api.NextSteps) {
	switch {
	case f.member(f.Self).OutOfService != "":
	case len(repairEtcd(f, f.member(f.Self))) > 0:
		steps = repairEtcd(f, f.member(f.Self))
	case f.Quorum == QuorumUnknown:
		steps = wait("wait for this node to start" + ifItLasts(f.Self))
	default:
		silent := f.membersWhere(func(m api.MemberStatus) bool { return m.Voter() && !m.Reachable })
		steps = wait("if this persists, fix the link between this node and " + cmp.Or(strings.Join(names(silent), " and "), "etcd's leader"))
	}
	others := f.membersWhere(func(m api.MemberStatus) bool { return m.Name != f.Self && isInService(m) && m.EtcdAway == "" })
	if len(others) == 0 {
		return steps
	}
	return append(steps, askNode(others[0].Name))
}

// repairEtcd is for a member whose etcd has its data but does not start, as on a full disk.
func repairEtcd(f Facts, m api.MemberStatus) api.NextSteps {
	faults := f.Reported.On(m.Name).With(api.CodeEtcd)
	if !isInService(m) || m.EtcdAway != api.EtcdStopped || len(faults) == 0 {
		return nil
	}
	return api.NextSteps{{Action: api.StepRepairHost, Node: m.Name, Text: faults[0].String()}}
}

func regainQuorum(f Facts) api.NextSteps {
	if self := f.member(f.Self); self.Site != f.Sites.Active && self.Postgres == api.Primary {
		return finishSiteMove(f)
	}
	steps := rescue(f)
	for _, m := range f.Members {
		if !isInService(m) || m.Remote || m.EtcdAway != api.EtcdStopped {
			continue
		}
		if repair := repairEtcd(f, m); len(repair) > 0 {
			return append(steps, repair...)
		}
		return append(steps, wait("wait: etcd is starting on "+m.Name+ifItLasts(m.Name))...)
	}
	return append(steps, continueWithNewest(f, steps)...)
}

func regainPrimary(f Facts) api.NextSteps {
	loss := node.AnalyzeLoss(f.Commits, f.Members)
	best, _ := loss.Best()
	isComplete := best.Unfit("") == "" && loss.Loss(best.Name) == gate.LossNone
	recovering := f.membersWhere(func(m api.MemberStatus) bool {
		return isInService(m) && m.IsWorking(pgprogress.Recovery) && (!isComplete || m.Name == best.Name) && !m.Remote && !failsToStart(m)
	})
	switch {
	case f.Sites.SealedBy != "":
		return afterSeal(f)
	case f.Unconfirmed != "": // no replica takes over while it holds the leader key
		return wait("wait" + ifItLasts(f.Unconfirmed))
	case f.Paused:
		step := run(f.commandNode(), "pgha resume")
		step.Text = "automatic failover is paused, so no replica is promoted: pgha resume"
		return api.NextSteps{step}
	case len(recovering) > 0: // a restart would begin its recovery again, and what it has is known only at the end
		return append(wait("wait until "+recovering[0].Name+" has replayed its WAL"), rescue(f)...)
	case f.FailoverBlocker == "" && f.SilentPrimary != "":
		const format = "bring back %s; if another node's pgha status still shows it, fix the link between it and this node"
		start := api.NextStep{Action: api.StepStartHost, Node: f.SilentPrimary, Text: fmt.Sprintf(format, f.SilentPrimary)}
		return append(wait("if "+f.SilentPrimary+" is down, wait: a replica takes over automatically within seconds"), start)
	case f.FailoverBlocker == "", f.IsNew, f.Commits.Last == "" && best.Name != "", slices.ContainsFunc(f.Members, runsAsPrimary):
		return append(wait("wait: a replica is promoted automatically; if none is within a minute, see why: "+
			"pgha logs patroni on each data node"), rescue(f)...)
	case isComplete:
		step := run(best.Name, "pgha failover")
		step.Text = best.Name + " has every acknowledged commit; if it is not promoted within seconds: pgha failover"
		if best.Name == f.SyncLeader { // Patroni promotes it again
			return wait(step.Text)
		}
		return api.NextSteps{step}
	}
	steps := rescue(f)
	return append(steps, continueWithNewest(f, steps)...)
}

// runsAsPrimary is true of a node that is about to take or to lose the leader key.
func runsAsPrimary(m api.MemberStatus) bool { return m.Postgres == api.Primary && hasData(m) }

// rescue returns the steps that bring back a copy of the data or a missing vote. They lose nothing.
func rescue(f Facts) (steps api.NextSteps) {
	silent := f.membersWhere(func(m api.MemberStatus) bool {
		return !m.Reachable && m.PathFault == "" && !m.Remote && (isDataNode(m) || f.Quorum == QuorumLost)
	})
	steps = StartHosts(names(silent)...)
	for _, m := range f.Members {
		switch {
		case m.DataDir.State == api.DataDirUnmounted:
			steps = append(steps, mountDisk(m))
		case m.DataDir.State == api.DataDirBroken:
			steps = append(steps, repairDataDir(m))
		case failsToStart(m):
			steps = append(steps, repairPostgres(m))
		}
	}
	return steps
}

// commandNode returns a node for a command that runs on any data node.
func (f Facts) commandNode() string {
	nodes := names(f.membersWhere(func(m api.MemberStatus) bool { return isDataNode(m) && isInService(m) }))
	switch {
	case slices.Contains(nodes, f.Primary):
		return f.Primary
	case slices.Contains(nodes, f.Self), len(nodes) == 0:
		return f.Self
	}
	return nodes[0]
}
