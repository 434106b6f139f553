package selffence

import (
	"slices"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// A node that cannot read etcd takes the member list from its peers. Its own list may lack the present etcd leader, which its
// firewall would then block, and every node that could give it a place in a new generation.

// roster is the member list of a generation at an etcd revision.
type roster struct {
	Generation cluster.GenerationRef `json:"generation"`
	Revision   int64                 `json:"revision"`
	Members    []cluster.Member      `json:"members"`

	reported bool // by a peer
}

func (r *roster) isOf(g Generation) bool {
	return r != nil && cluster.DecideStanding(g.Ref(), r.Generation, true) == cluster.StandingSame
}

// adoptRoster keeps a peer's list if it belongs to the newest generation, is newer than this node's, and names this node.
func (n *Monitor) adoptRoster(r *roster) {
	if !r.isOf(n.Newest()) || !node.HasMember(r.Members, n.Config.Name) {
		return
	}
	var revision int64
	if n.Following() == nil && n.JoinPeer() == "" { // otherwise the saved revision is that of the old etcd
		revision = n.LastKnown().Revision
	}
	own := n.currentRoster()
	if own != nil {
		revision = own.Revision
	}
	if r.Revision <= revision {
		return
	}
	adopted := roster{Generation: r.Generation, Revision: r.Revision, reported: true}
	for _, m := range r.Members {
		adopted.Members = append(adopted.Members, cluster.VerifyMember(n.EncryptionKey, n.State.ClusterID, m))
	}
	n.roster.Store(&adopted)
	if !slices.Equal(node.MemberNames(adopted.Members), node.MemberNames(n.World().Members)) {
		n.Wake()
	}
}

// currentRoster returns the member list of the newest generation, or nil if this daemon has neither read nor heard it.
func (n *Monitor) currentRoster() *roster {
	if r := n.roster.Load(); r.isOf(n.Newest()) {
		return r
	}
	return nil
}

// ReportedMembers returns a peer's member list that is newer than the last one read from etcd, or nil.
func (n *Monitor) ReportedMembers() []cluster.Member {
	if r := n.currentRoster(); r != nil && r.reported {
		return r.Members
	}
	return nil
}

// isRemovedFromNewest reports whether the newest generation is known not to have the named member.
func (n *Monitor) isRemovedFromNewest(name string) bool {
	if r := n.currentRoster(); r != nil && r.reported {
		return !node.HasMember(r.Members, name)
	}
	return n.hasJoinedNewest() && !node.HasMember(n.World().Members, name)
}
