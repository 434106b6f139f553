package notify

import (
	"maps"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// Each of these groups includes the one before, so a first cause explains all that follows from it.
var (
	storageLost = []api.Code{
		api.CodeDiskFailed, api.CodeDiskFull, api.CodeDiskUnmounted, api.CodeDataMissing, api.CodeDataBroken, api.CodeDiskRolledBack,
		api.CodeEtcdDataLost,
	}
	cannotRun    = slices.Concat(storageLost, []api.Code{api.CodeMemberUnreachable, api.CodeReplicaDiverged})
	notRunning   = slices.Concat(cannotRun, []api.Code{api.CodePostgresStopped})
	notStreaming = slices.Concat(notRunning, []api.Code{api.CodeReplicaNotStreaming})
	notInSync    = slices.Concat(notStreaming, []api.Code{api.CodeReplicaNotInSync, api.CodeMaintenance})
)

var (
	noVote       = []api.Code{api.CodeMemberUnreachable, api.CodeEtcdLinkDown, api.CodeEtcdDataLost, api.CodeDiskRolledBack}
	noQuorum     = []api.Code{api.CodeQuorumLost, api.CodeEtcdElection, api.CodeEtcdPartitioned, api.CodeStateUnknown}
	awaitsQuorum = []api.Code{api.CodeQuorumWait, api.CodeClusterState, api.CodePatroniHeld, api.CodeMembership}
	noPrimary    = []api.Code{api.CodeNoPrimary, api.CodePrimaryUnreachable, api.CodeGateShut}
	noFailover   = []api.Code{api.CodeFailoverPaused, api.CodeSingleDataNode, api.CodeNoWitness, api.CodeVotersPending, api.CodeEvenVoters}
	catchingUp   = []api.Code{api.CodeReplicaNotInSync, api.CodeReplayBehind, api.CodeSiteLagging, api.CodeInspectionPending}
)

// scope restricts a rule to certain pairs of cause and consequence.
type scope int

const (
	anywhere     scope = iota
	sameNode           // both concern one node
	sameDisk           // and the cause names the consequence's directory
	lockedOut          // the consequence is a node with which TLS fails
	fromVoter          // the cause is in the active site
	fromDataNode       // and not on a witness
)

// causalRules has no cycle. A consequence may get no message of its own, so it must end without a remedy of its own.
var causalRules = []struct {
	causes       []api.Code
	scope        scope
	consequences []api.Code
}{
	{[]api.Code{api.CodeClockWrong, api.CodeClockDisputed, api.CodeCertificateExpiring}, lockedOut, []api.Code{api.CodeMemberUnreachable}},
	{[]api.Code{api.CodeDiskLow}, sameDisk, []api.Code{api.CodeDiskFilling}},
	{[]api.Code{api.CodeDiskLow}, sameNode, []api.Code{api.CodePrimaryDisk}},
	{[]api.Code{api.CodeConnectionsExhausted}, sameNode, []api.Code{api.CodeConnectionsHigh}},
	{cannotRun, sameNode, []api.Code{api.CodePostgresStopped}},
	{notRunning, sameNode, []api.Code{api.CodeReplicaNotStreaming}},
	{notStreaming, sameNode, catchingUp},
	{notRunning, fromDataNode, noPrimary},
	{notInSync, fromDataNode, []api.Code{api.CodeCommitsAtRisk, api.CodeStrictWritesWait, api.CodeCommitWait}},
	{slices.Concat(notInSync, noVote, noFailover), fromVoter, []api.Code{api.CodeNodeLossUncovered}},
	{noVote, fromVoter, noQuorum},
	{noQuorum, anywhere, awaitsQuorum},
	{slices.Concat(noQuorum, noPrimary), anywhere, []api.Code{api.CodeCommitsAtRisk, api.CodeHAProxyRouting, api.CodePrimaryPath}},
}

// explains reports whether c follows from cause.
func explains(s api.Status, cause, c api.Condition) bool {
	for _, r := range causalRules {
		if slices.Contains(r.causes, cause.Code) && slices.Contains(r.consequences, c.Code) && r.scope.includes(s.Members, cause, c) {
			return true
		}
	}
	return false
}

func (s scope) includes(members []api.MemberStatus, cause, c api.Condition) bool {
	switch s {
	case sameNode:
		return cause.Node == c.Node
	case sameDisk:
		return cause.Node == c.Node && cause.Involves(c.Subject)
	case lockedOut:
		return c.Subject == api.SubjectLockedOut
	case fromVoter, fromDataNode:
		return !slices.ContainsFunc(members, func(m api.MemberStatus) bool {
			return m.Name == cause.Node && (m.Remote || (s == fromDataNode && m.Role == cluster.RoleWitness))
		})
	}
	return true
}

// firstCause follows the causes of c to one that has none, which may be c itself.
func firstCause(s api.Status, all api.Conditions, c api.Condition) api.Condition {
	for _, cause := range all {
		if explains(s, cause, c) {
			return firstCause(s, all, cause)
		}
	}
	return c
}

// groupIncidents partitions the keys, so that each condition is with its causes and its consequences.
func groupIncidents(s api.Status, byKey map[string]api.Condition) (incidents [][]string) {
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		isRelated := func(other string) bool {
			return explains(s, byKey[key], byKey[other]) || explains(s, byKey[other], byKey[key])
		}
		var joined []string
		var others [][]string
		for _, incident := range incidents {
			if slices.ContainsFunc(incident, isRelated) {
				joined = append(joined, incident...)
			} else {
				others = append(others, incident)
			}
		}
		incidents = append(others, append(joined, key))
	}
	return incidents
}
