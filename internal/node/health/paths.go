package health

import (
	"slices"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/node/advice"
)

// applyPathFaults marks the silent members that are known to run. For a locked-out member, the network is not the cause.
func (o *observation) applyPathFaults(n *node.Node, reports map[string]api.Report) {
	for i, m := range o.members {
		if !m.Reachable && !slices.Contains(o.dates.lockedOut, m.Name) {
			o.members[i].PathFault = n.Peers.PathFault(m.Name, reports)
		}
	}
}

func isCutOff(m api.MemberStatus) bool { return m.PathFault != "" }

func isCutOffVoter(m api.MemberStatus) bool { return isCutOff(m) && m.Voter() }

// brokenPaths returns a condition for each member that runs behind a broken path. It has the key of a stopped member's condition,
// so that finding the cause does not look like a recovery.
func brokenPaths(o observation) (out api.Conditions) {
	for _, m := range o.members {
		if isCutOff(m) {
			c := api.CodeMemberUnreachable.New(m.DescribePathFault(o.self), advice.PathRemedy)
			out = append(out, c.On(m.Name).ShownAs(advice.RepairPath(o.self, m).Text))
		}
	}
	return out
}

// describeBrokenPaths is for a node that misses the quorum while voters run. The small packets that keep the write lease may still pass.
func describeBrokenPaths(o observation, v verdict) verdict {
	cause := "this node cannot reach " + api.AndList(unreachableNames(o.members, isCutOff)) + ", where pgha runs"
	if o.servingPeer == "" {
		v = describeQuorumLoss(o, v)
		v.text = cause + ": clients may be unable to write through it"
		return v
	}
	v = describeUnknown(o, v)
	v.text = cause + "; " + o.servingPeer + " still accepts writes"
	return v
}
