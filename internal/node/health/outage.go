package health

import (
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/node/advice"
)

// describeOutage sets the outage of v, unless a primary serves.
func describeOutage(o observation, f advice.Facts, v verdict) verdict {
	v.health = api.NoLeader
	switch {
	case advice.IsSiteLost(o.members):
		v.outage, v.text = api.CodeQuorumLost, "site "+o.sites.active+" does not answer: clients cannot write through this node"
		v.durability = api.Promise{Mode: v.durability.Mode, Text: "the latest commits may be only in site " + o.sites.active}
	case f.Quorum == advice.QuorumUnknown, f.Quorum == advice.QuorumElsewhere, o.isOutOfService():
		return describeUnknown(o, v)
	case f.Quorum == advice.QuorumElecting:
		v.outage, v.text = api.CodeEtcdElection, "etcd is electing a leader: clients cannot write until it has one"
	case f.Quorum == advice.QuorumLost && slices.ContainsFunc(o.members, isCutOffVoter):
		return describeBrokenPaths(o, v)
	case f.Quorum == advice.QuorumLost:
		return describeQuorumLoss(o, v)
	case f.BlockingRestore != nil:
		v.outage = api.CodeRestoreRunning
		v.text = fmt.Sprintf("%s %s on %s (started %s): clients are blocked until the database is verified",
			o.restoring.What, progressVerb(o.restoring.Stopped), o.restoring.Node, o.restoring.Since.UTC().Format("15:04:05Z"))
		if slices.Contains(unreachableNames(o.members, func(api.MemberStatus) bool { return true }), o.restoring.Node) {
			v.text = o.restoring.Node + " does not answer; " + v.text
		}
	case f.BlockingUpgrade != nil:
		v.outage = api.CodeMajorUpgrade
		v.text = fmt.Sprintf("%s %s on %s (started %s): clients wait until it finishes",
			o.major, progressVerb(o.major.Stopped), o.major.Node, o.major.Since.UTC().Format("15:04:05Z"))
	case o.unreachableLeader != "":
		v.outage = api.CodePrimaryUnreachable
		v.text = fmt.Sprintf("the primary %s does not answer: clients cannot write through this node", o.unreachableLeader)
		if slices.Contains(unreachableNames(o.members, isCutOff), o.unreachableLeader) {
			text := "not known here, because " + o.unreachableLeader + " may still be serving"
			v.durability = api.Promise{Mode: v.durability.Mode, Text: text}
		}
	case o.unconfirmed != "":
		v.outage = api.CodeNoPrimary
		v.text = "pgha cannot confirm that " + o.unconfirmed + " is the primary, although clients may still write to it"
		v.durability = api.Promise{Mode: v.durability.Mode, Text: "not known, because pgha cannot confirm the state of " + o.unconfirmed}
	case o.leader == "":
		v.outage, v.text = api.CodeNoPrimary, "there is no primary: clients cannot write"
	}
	return v
}

func describeUnknown(o observation, v verdict) verdict {
	v.health, v.outage = api.Unknown, api.CodeStateUnknown
	v.durability = api.Promise{Mode: v.durability.Mode, Text: "not known, because this node cannot read the cluster's state"}
	v.text = "this node cannot read the cluster's state"
	if o.partitioned && o.hasView {
		v.outage = api.CodeEtcdPartitioned
		v.text = "this node's etcd is cut off from the etcd leader, so the cluster's state is unknown here"
	}
	return v
}

func describeQuorumLoss(o observation, v verdict) verdict {
	voters, votes := api.CountVoters(o.members)
	down := unreachableNames(o.members, api.MemberStatus.Voter)
	v.outage = api.CodeQuorumLost
	v.text = fmt.Sprintf("%s: %d of %d votes is not a majority, so clients cannot write",
		strings.Join(append(describeUnreachable(down), describeEtcdOutages(o.members)...), " and "), votes, voters)
	if len(down) > 0 && slices.ContainsFunc(o.reported.On(o.self), advice.BlocksMembers) {
		v.text = "this host is cut off from " + api.AndList(down) + ": clients cannot write through it, but the others may still serve"
	}
	if len(down) > voters/2 {
		v.durability = api.Promise{Mode: v.durability.Mode,
			Text: "unknown: this node has no quorum, and " + api.AndList(down) + " may have gone on without it"}
	}
	return v
}

// explainOutage puts the causes before the verdict, and lists the next steps before the other faults that may explain the outage.
func explainOutage(o observation, v verdict) verdict {
	var causes []string
	for _, c := range v.conditions.With(api.LossCodes()...) {
		causes = append(causes, c.Message)
	}
	v.text = strings.Join(append(causes, v.text), "; ")
	var related api.Conditions
	switch v.outage {
	case api.CodeNoPrimary, api.CodePrimaryUnreachable:
		related = slices.Concat(brokenPaths(o), o.dates.unreachable(o.members), o.reported, o.problems.With(api.CodeMaintenance))
		if o.paused && len(causes) == 0 {
			related = append(related, v.conditions.With(api.CodePostgresStopped)...)
		}
		needsFailover := o.unconfirmed == "" && v.next[0].Action != api.StepWait
		if reason := failoverBlocker(o); reason != "" && len(causes) == 0 && needsFailover {
			v.text += "; no replica can take over: " + reason
		}
	case api.CodeStateUnknown:
		related = o.reported.On(o.self)
	}
	v.todo = v.next.Lines()
	for _, c := range related {
		isAdvised := c.Code == api.CodeMemberUnreachable && len(v.next.On(c.Node)) > 0
		if !isAdvised && !slices.Contains(v.todo, c.String()) {
			v.todo = append(v.todo, c.String())
		}
	}
	return v
}
