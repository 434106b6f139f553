package member

import (
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/advice"
)

// leaveObservation is the input to decisions about a departing node.
type leaveObservation struct {
	members           int // including the departing node
	voters            int
	reachableVoters   int  // including the departing node
	learners          int  // other reachable members that could become voters
	voter             bool // the departing node is a voter
	unreachable       bool
	leader            bool // it is the primary
	successor         string
	noSuccessorReason string
	data              bool // it is a data node
	copies            int  // other data nodes with PostgreSQL running, or stopped for a restore on this node
	lastIntact        bool // it answers and its data is intact, but that of each of these copies is broken or damaged
	lastInSite        bool // all other data nodes are remote
	noPrimary         bool
	allowEven         bool // the operator accepts an even number of voters
	// lostInRestore is set if the node is unreachable while it hosts a cluster restore. The other data nodes are kept stopped and
	// have the pre-restore data.
	lostInRestore bool
}

// decideLeave reports whether a node may leave and, if not, why.
func decideLeave(o leaveObservation) (bool, string) {
	if o.members <= 1 {
		return true, "this is the last node: removing it deletes the cluster"
	}
	if o.data && o.lastInSite {
		return false, "it is the last data node of the active site: first run pgha site move on a data node of another site"
	}
	if reason := quorumBlocker(o); reason != "" {
		return false, reason
	}
	switch {
	case o.leader && o.successor == "":
		return false, "it is the primary and no replica can take over: " + o.noSuccessorReason
	case o.data && o.noPrimary && !o.lostInRestore:
		return false, "there is no primary now, and it may have the newest data: wait for a failover (pgha status), or see pgha failover"
	case o.data && o.copies == 0:
		return false, "it is the last data node with data: add another one first (pgha token create) and wait until it is in sync"
	case o.lastIntact:
		return false, "it has the only intact data: first repair the other nodes as pgha status says"
	}
	if reason := evenVotersBlocker(o); reason != "" {
		return false, reason
	}
	return true, ""
}

// quorumBlocker explains why etcd's quorum depends on the member, or returns "".
func quorumBlocker(o leaveObservation) string {
	others := o.reachableVoters
	if !o.unreachable {
		others--
	}
	switch {
	case !o.voter:
		return ""
	case o.voters == 1:
		return "it is the only node that votes: the others would lose the cluster. Reset the others first, or add a witness so that they vote too"
	case others < (o.voters-1)/2+1:
		return fmt.Sprintf("only %d of %d votes are present: without this node the cluster would lose its quorum. "+
			"First bring back the missing nodes (pgha status), then repeat the command", o.reachableVoters, o.voters)
	}
	return ""
}

// evenVotersBlocker returns a refusal reason if an even number of voters would remain, or "".
func evenVotersBlocker(o leaveObservation) string {
	if !o.voter || o.allowEven || !advice.LeavesEvenVoters(o.voters, o.learners) {
		return ""
	}
	alternatives := "replace the node with pgha member replace, add one first (pgha token create, or --witness), or "
	switch {
	case o.lostInRestore: // no replacement can join until the restore ends
		alternatives = ""
	case o.unreachable: // etcd may refuse new members until it is removed
		alternatives = "replace the node with pgha member replace, or "
	}
	return fmt.Sprintf("%d votes would remain, and the loss of either half of an even number stops the cluster: %saccept it with --allow-even", o.voters-1, alternatives)
}

// removeObservation is the input to decideRemove.
type removeObservation struct {
	leaveObservation
	name    string
	known   []string // names in the member list
	orphan  bool     // not in the member list, but known to etcd or Patroni
	self    bool
	joining bool   // its join has not finished, and its etcd member has never run
	etcdID  uint64 // 0 if it has no etcd member
}

// decideRemove returns an error if another node cannot be removed.
func decideRemove(o removeObservation) error {
	switch {
	case o.self:
		return cluster.Errorf(cluster.CodeBadRequest, "%s is this node: use pgha leave, or run this command on another node", o.name)
	case !slices.Contains(o.known, o.name) && !o.orphan:
		return node.UnknownNodeError(o.name, o.known)
	case o.joining:
		return nil
	}
	if ok, reason := decideLeave(o.leaveObservation); !ok {
		return cluster.Errorf(cluster.CodeConflict, "%s cannot be removed: %s", o.name, reason)
	}
	return nil
}

// replaceObservation is the input to decideReplace.
type replaceObservation struct {
	leaveObservation
	name      string
	known     []string
	self      bool
	joining   bool
	reachable bool // its pgha or Patroni responds to this node
	owner     bool // it still holds the gate or Patroni's leader key
	role      cluster.NodeRole
	newRole   cluster.NodeRole // "" keeps the role
	etcdID    uint64           // 0 if it has no etcd member
	tokenID   string           // the token it joined with
}

// decideReplace returns an error if the node cannot be replaced. It runs when the token is created and again when the token is used.
func decideReplace(o replaceObservation) error {
	conflict := func(format string, args ...any) error {
		return cluster.Errorf(cluster.CodeConflict, o.name+" cannot be replaced: "+format, args...)
	}
	switch {
	case !slices.Contains(o.known, o.name):
		return node.UnknownNodeError(o.name, o.known)
	case o.self:
		return cluster.Errorf(cluster.CodeBadRequest, "%s is this node: run this on another one", o.name)
	case o.newRole != "" && o.newRole != o.role:
		return cluster.Errorf(cluster.CodeBadRequest,
			"%s is a %s node, and its replacement must have the same role: omit or add --witness", o.name, o.role)
	case o.joining:
		return conflict("it has not finished joining: pgha member remove %s, then a new token", o.name)
	case o.reachable:
		return conflict("it is still running, and only a permanently lost node can be replaced: stop it first; " +
			"or run pgha leave on it, then pgha token create")
	case o.lostInRestore: // a new node with its name would be mistaken for it
		even := ""
		if evenVotersBlocker(o.leaveObservation) != "" {
			even = " --allow-even"
		}
		return conflict("a cluster restore has not finished on it: pgha member remove %s%s, then pgha restore undo; "+
			"a new host can join after that", o.name, even)
	case o.owner:
		return conflict("it is still the primary as far as the cluster knows: wait until a replica has taken over (pgha status), or see pgha failover")
	}
	if reason := quorumBlocker(o.leaveObservation); reason != "" {
		return conflict("%s", reason)
	}
	if o.data && o.copies == 0 {
		return conflict("no other data node with the data is running")
	}
	return nil
}

func observeLeave(w node.World, s api.Status, name string) leaveObservation {
	o := leaveObservation{members: len(s.Members), leader: s.Leader == name, noPrimary: s.Leader == ""}
	o.voters, o.reachableVoters = api.CountVoters(s.Members)
	active := w.DataNodesIn(w.Settings.ActiveSite())
	o.lastInSite = len(active) == 1 && active[0].Name == name &&
		slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Remote && m.Role == cluster.RoleData })
	restoring := w.RestoreHoldsClients() && w.Restoring.Node == name
	var isIntact, hasIntactCopy bool
	for _, m := range s.Members {
		switch {
		case m.Name == name:
			isIntact = hasIntactData(m)
			o.voter, o.unreachable, o.data = m.Voter(), !m.Reachable || m.Voter() && !m.Votes(), m.Role == cluster.RoleData
			o.lostInRestore = restoring && !m.Reachable
			continue
		case m.Etcd == api.EtcdLearner && m.Reachable && !m.Remote:
			o.learners++
		}
		if m.Role == cluster.RoleData && !m.Remote && m.Reachable && (m.Postgres != "" || restoring) {
			o.copies++
			hasIntactCopy = hasIntactCopy || hasIntactData(m)
		}
	}
	o.lastIntact = isIntact && o.copies > 0 && !hasIntactCopy
	succession := api.Succession{Primary: s.Leader, Paused: w.View.Paused, Async: w.Settings.Async, MaxLag: w.View.MaxLag(),
		Members: s.Members}
	o.successor, o.noSuccessorReason = succession.Predict()
	return o
}

func hasIntactData(m api.MemberStatus) bool {
	return m.Role == cluster.RoleData && m.Reachable && !m.DataDir.IsAbsent() && !m.Data.NeedsCopy()
}
