package advice

import (
	"slices"

	"pgha/api"
)

// PathRemedy is the remedy for a member that runs behind a broken path.
const PathRemedy = "repair the network; for the details: pgha doctor"

// RepairPath returns the step for a member with a PathFault.
func RepairPath(self string, m api.MemberStatus) api.NextStep {
	return api.NextStep{Action: api.StepRepairHost, Node: m.Name, Text: m.DescribePathFault(self) + ": " + PathRemedy}
}

// cutOffMembers returns the members behind a broken path that may have the data or the vote which this node misses.
func cutOffMembers(f Facts) []api.MemberStatus {
	return f.membersWhere(func(m api.MemberStatus) bool {
		return m.PathFault != "" && !m.Remote && (isDataNode(m) || f.Quorum == QuorumLost)
	})
}

// repairPaths gives up nothing, because the members that are cut off may be serving.
func repairPaths(f Facts) (steps api.NextSteps) {
	cutOff := cutOffMembers(f)
	for _, m := range cutOff {
		steps = append(steps, RepairPath(f.Self, m))
	}
	return slices.Concat(steps, rescue(f), api.NextSteps{askNode(cutOff[0].Name)})
}
