// Package advice chooses the next step towards a healthy cluster. Status, doctor, the web page and the refusals of the recovery
// commands all show its result.
//
// Invariants, which tests/checks/recoverymodel checks over all states:
//
//   - The command of a step accepts the state in which it is advised.
//   - Silence proves nothing. A step that gives up a node comes after the step that brings it back, and names it in IfLost.
//   - While a node that answers has not said what it holds, no step gives up data.
//   - No step stops the holder of the newest copy, and a step that loses commits names each newer copy that is known.
//   - No node is reset, replaced or copied again unless a primary without known damage serves.
package advice

import (
	"cmp"
	"slices"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
)

// Quorum is what the deciding node knows of etcd's quorum.
type Quorum int

// The values of [Quorum].
const (
	QuorumUnknown   Quorum = iota // this node cannot read the cluster's state yet
	QuorumPresent                 // this node belongs to it
	QuorumElsewhere               // other voters have a leader, and this node has none
	QuorumElecting                // a majority runs, and has no leader yet
	QuorumLost
)

// Facts is the complete input of [Decide].
type Facts struct {
	Self    string
	Quorum  Quorum
	Members []api.MemberStatus
	// Reported is what the members say about themselves.
	Reported api.Conditions
	// LockedOut lists the members that run, but with which TLS fails. Obstacles are the causes of that.
	LockedOut []string
	Obstacles api.Conditions

	Primary       string // the node that serves, or ""
	SilentPrimary string // holds the leader key, and does not answer
	Unconfirmed   string // admits writers, but its Patroni does not report a primary
	IsNew         bool   // the cluster has never had a database
	Commits       gate.Commits
	SyncLeader    string // named in Patroni's sync key
	// FailoverBlocker says why no replica is promoted automatically, or is "".
	FailoverBlocker string
	Paused          bool

	BlockingRestore *api.Restoring    // nil unless a restore holds the clients
	BlockingUpgrade *api.MajorUpgrade // nil unless a major upgrade holds the clients
	Sites           Sites
}

func (f Facts) member(name string) api.MemberStatus {
	for _, m := range f.Members {
		if m.Name == name {
			return m
		}
	}
	return api.MemberStatus{}
}

func (f Facts) membersWhere(match func(api.MemberStatus) bool) []api.MemberStatus {
	return slices.DeleteFunc(slices.Clone(f.Members), func(m api.MemberStatus) bool { return !match(m) })
}

func names(members []api.MemberStatus) (out []string) {
	for _, m := range members {
		out = append(out, m.Name)
	}
	return out
}

func isDataNode(m api.MemberStatus) bool { return m.Role == cluster.RoleData }

func isInService(m api.MemberStatus) bool { return m.Reachable && m.OutOfService == "" }

// hasData reports whether the node answers and has a database that is not known to fail at its start.
func hasData(m api.MemberStatus) bool {
	if !m.Reachable || m.DataDir.IsAbsent() {
		return false
	}
	return m.Postgres != "" || m.DataDir.State == api.DataDirPresent && !failsToStart(m)
}

func failsToStart(m api.MemberStatus) bool {
	return m.Postgres == "" && startFailure(m) != "" && !m.DataDir.IsAbsent()
}

func startFailure(m api.MemberStatus) string { return cmp.Or(m.StartFailure, m.Recovery.Unusable) }
