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
func (m *Monitor) adoptRoster(r *roster) {
	if !r.isOf(m.Newest()) || !node.HasMember(r.Members, m.n.Config.Name) {
		return
	}
	var revision int64
	if m.Following() == nil && m.JoinPeer() == "" { // otherwise the saved revision is that of the old etcd
		revision = m.n.LastKnown().Revision
	}
	own := m.currentRoster()
	if own != nil {
		revision = own.Revision
	}
	if r.Revision <= revision {
		return
	}
	adopted := roster{Generation: r.Generation, Revision: r.Revision, reported: true}
	for _, member := range r.Members {
		adopted.Members = append(adopted.Members, cluster.VerifyMember(m.n.EncryptionKey, m.n.State.ClusterID, member))
	}
	m.roster.Store(&adopted)
	if !slices.Equal(node.MemberNames(adopted.Members), node.MemberNames(m.n.World().Members)) {
		m.n.Wake()
	}
}

// currentRoster returns the member list of the newest generation, or nil if this daemon has neither read nor heard it.
func (m *Monitor) currentRoster() *roster {
	if r := m.roster.Load(); r.isOf(m.Newest()) {
		return r
	}
	return nil
}

// ReportedMembers returns a peer's member list that is newer than the last one read from etcd, or nil.
func (m *Monitor) ReportedMembers() []cluster.Member {
	if r := m.currentRoster(); r != nil && r.reported {
		return r.Members
	}
	return nil
}

// isRemovedFromNewest reports whether the newest generation is known not to have the named member.
func (m *Monitor) isRemovedFromNewest(name string) bool {
	if r := m.currentRoster(); r != nil && r.reported {
		return !node.HasMember(r.Members, name)
	}
	return m.hasJoinedNewest() && !node.HasMember(m.n.World().Members, name)
}
