package selffence

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// A generation may keep other members. They follow it instead of stopping for good: each closes its gate, stops its etcd
// member, and joins the new etcd cluster as a learner.

// maxAncestors is the number of generations that a member may miss and still follow.
const maxAncestors = 32

// decideFollow reports whether the node self, in generation own, may follow g. A generation that began independently of own
// knows nothing of this node's timelines, and might rewind its commits.
func decideFollow(self string, own, g Generation) bool {
	return slices.Contains(g.Kept, self) && slices.Contains(g.Ancestors, own.ID)
}

func (g Generation) siteClaim() cluster.SiteClaim {
	return cluster.SiteClaim{Generation: g.Number, ID: g.ID, Site: g.Site}
}

// isSigned reports whether a data node started g. A witness cannot check that.
func (m *Monitor) isSigned(g Generation) bool {
	return m.n.EncryptionKey == nil || m.n.EncryptionKey.VerifySite(m.n.State.ClusterID, g.siteClaim(), g.Proof)
}

// NewGeneration returns a generation that starts on this node, makes site active and keeps the named members.
func (m *Monitor) NewGeneration(number uint64, site string, kept []string) (g Generation, err error) {
	raw := make([]byte, 8)
	if _, err := rand.Read(raw); err != nil {
		return g, fmt.Errorf("create generation: %w", err)
	}
	own := m.Generation()
	ancestors := append(slices.Clone(own.Ancestors), own.ID)
	g = Generation{Number: number, ID: hex.EncodeToString(raw), At: time.Now().UTC().Truncate(time.Second), By: m.n.Config.Name,
		Site: site, Kept: kept, Ancestors: ancestors[max(0, len(ancestors)-maxAncestors):], Detached: own.Detached}
	if m.n.EncryptionKey != nil {
		g.Proof, err = m.n.EncryptionKey.SignSite(m.n.State.ClusterID, g.siteClaim())
	}
	return g, err
}

// Following returns the generation that this node has learned of but not joined yet, or nil.
func (m *Monitor) Following() *Generation {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.following
}

// FollowingNotify returns a channel that signals when [Monitor.Following] may have been set.
func (m *Monitor) FollowingNotify() <-chan struct{} { return m.followingCh }

// Newest returns the newest generation known to this node.
func (m *Monitor) Newest() Generation {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.newest()
}

// newest is Newest for a caller that holds m.mu.
func (m *Monitor) newest() Generation {
	newest := m.generation
	for _, g := range []*Generation{m.following, m.successor} {
		if g != nil && g.supersedes(newest) {
			newest = *g
		}
	}
	return newest
}

func (m *Monitor) hasJoinedNewest() bool { return !m.Newest().supersedes(m.Generation()) }

// JoinPeer returns the etcd peer URL through which this node is joining its generation, or "" once it has joined. Other members
// may still answer for the old etcd cluster.
func (m *Monitor) JoinPeer() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.joinPeer
}

// supersede follows g, or fences this node if g has not kept it.
func (m *Monitor) supersede(g Generation) {
	own, others := m.Generation(), m.n.OtherMembers()
	follows := decideFollow(m.n.Config.Name, own, g) && m.isSigned(g)
	if !follows && g.supersedes(own) {
		m.fenceNode(m.replacedFence(own, g))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !g.supersedes(m.newest()) {
		return // a concurrent exchange was faster
	}
	switch {
	case follows:
		m.deps.SupersedeGate(true) // before the write, which may fail
		m.following = &g
		m.n.Log.Warn("following a new generation", "generation", g.Number, "started_by", g.By)
		signal(m.followingCh)
	case len(g.Kept) == 0 && cluster.HasSites(others):
		return // version 0.3.0 hides Kept from a former member; passed on like that, g would fence the kept members
	default:
		m.successor = &g
	}
	// Members that joined after the two generations parted are unknown to g. They may have a quorum, and only their peers can tell them.
	for _, member := range others {
		if member.Name != g.By && !slices.Contains(g.Kept, member.Name) && !slices.ContainsFunc(m.leftBehind, sameHostAs(member)) {
			m.leftBehind = append(m.leftBehind, member)
		}
	}
	m.publish()
	m.n.Problem(api.CodeFencedFile, m.save(m.file()))
	signal(m.announceCh) // the old primary may not be able to reach the new site itself
}

func sameHostAs(m cluster.Member) func(cluster.Member) bool {
	return func(other cluster.Member) bool { return other.Name == m.Name && other.Addr == m.Addr }
}

// forgetLeftBehind records that m has heard of the newest generation from this node.
func (m *Monitor) forgetLeftBehind(member cluster.Member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.ContainsFunc(m.leftBehind, sameHostAs(member)) {
		m.leftBehind = slices.DeleteFunc(slices.Clone(m.leftBehind), sameHostAs(member))
		m.n.Problem(api.CodeFencedFile, m.save(m.file()))
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// uninformedMembers returns the members that may not know the newest generation. They may be running a second primary.
func (m *Monitor) uninformedMembers() []cluster.Member {
	g, others, leftBehind := m.Newest(), m.n.OtherMembers(), m.leftBehindMembers()
	m.mu.Lock()
	defer m.mu.Unlock()
	kept := slices.DeleteFunc(others, func(member cluster.Member) bool {
		return !slices.Contains(g.Kept, member.Name) || m.informed[member.Name] == g.ID
	})
	return append(kept, leftBehind...)
}

func (m *Monitor) leftBehindMembers() []cluster.Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.leftBehind)
}

// generationFor returns the newest generation as the named node should see it. A node that was removed later must not follow.
func (m *Monitor) generationFor(name string) Generation {
	g := m.Newest()
	g.Former = nil
	if m.isRemovedFromNewest(name) {
		return g.without(name)
	}
	return g
}

func (g Generation) without(name string) Generation {
	g.Kept = slices.DeleteFunc(slices.Clone(g.Kept), func(kept string) bool { return kept == name })
	return g
}
