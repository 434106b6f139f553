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
func (n *Monitor) isSigned(g Generation) bool {
	return n.EncryptionKey == nil || n.EncryptionKey.VerifySite(n.State.ClusterID, g.siteClaim(), g.Proof)
}

// NewGeneration returns a generation that starts on this node, makes site active and keeps the named members.
func (n *Monitor) NewGeneration(number uint64, site string, kept []string) (g Generation, err error) {
	raw := make([]byte, 8)
	if _, err := rand.Read(raw); err != nil {
		return g, fmt.Errorf("create generation: %w", err)
	}
	own := n.Generation()
	ancestors := append(slices.Clone(own.Ancestors), own.ID)
	g = Generation{Number: number, ID: hex.EncodeToString(raw), At: time.Now().UTC().Truncate(time.Second), By: n.Config.Name,
		Site: site, Kept: kept, Ancestors: ancestors[max(0, len(ancestors)-maxAncestors):]}
	if n.EncryptionKey != nil {
		g.Proof, err = n.EncryptionKey.SignSite(n.State.ClusterID, g.siteClaim())
	}
	return g, err
}

// Following returns the generation that this node has learned of but not joined yet, or nil.
func (n *Monitor) Following() *Generation {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.following
}

// FollowingNotify returns a channel that signals when [Monitor.Following] may have been set.
func (n *Monitor) FollowingNotify() <-chan struct{} { return n.followingCh }

// Newest returns the newest generation known to this node.
func (n *Monitor) Newest() Generation {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.newest()
}

// newest is Newest for a caller that holds n.mu.
func (n *Monitor) newest() Generation {
	newest := n.generation
	for _, g := range []*Generation{n.following, n.successor} {
		if g != nil && g.supersedes(newest) {
			newest = *g
		}
	}
	return newest
}

func (n *Monitor) hasJoinedNewest() bool { return !n.Newest().supersedes(n.Generation()) }

// JoinPeer returns the etcd peer URL through which this node is joining its generation, or "" once it has joined. Other members
// may still answer for the old etcd cluster.
func (n *Monitor) JoinPeer() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.joinPeer
}

// supersede follows g, or fences this node if g has not kept it.
func (n *Monitor) supersede(g Generation) {
	own, others := n.Generation(), n.OtherMembers()
	follows := decideFollow(n.Config.Name, own, g) && n.isSigned(g)
	if !follows && g.supersedes(own) {
		n.fenceNode(n.replacedFence(own, g))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !g.supersedes(n.newest()) {
		return // a concurrent exchange was faster
	}
	switch {
	case follows:
		n.host.SupersedeGate(true) // before the write, which may fail
		n.following = &g
		n.Log.Warn("following a new generation", "generation", g.Number, "started_by", g.By)
		signal(n.followingCh)
	case len(g.Kept) == 0 && cluster.HasSites(others):
		return // version 0.3.0 hides Kept from a former member; passed on like that, g would fence the kept members
	default:
		n.successor = &g
	}
	// Members that joined after the two generations parted are unknown to g. They may have a quorum, and only their peers can tell them.
	for _, m := range others {
		if m.Name != g.By && !slices.Contains(g.Kept, m.Name) && !slices.ContainsFunc(n.leftBehind, sameHostAs(m)) {
			n.leftBehind = append(n.leftBehind, m)
		}
	}
	n.publish()
	n.Problem(api.CodeFencedFile, n.save(n.file()))
	signal(n.announceCh) // the old primary may not be able to reach the new site itself
}

func sameHostAs(m cluster.Member) func(cluster.Member) bool {
	return func(other cluster.Member) bool { return other.Name == m.Name && other.Addr == m.Addr }
}

// forgetLeftBehind records that m has heard of the newest generation from this node.
func (n *Monitor) forgetLeftBehind(m cluster.Member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.ContainsFunc(n.leftBehind, sameHostAs(m)) {
		n.leftBehind = slices.DeleteFunc(slices.Clone(n.leftBehind), sameHostAs(m))
		n.Problem(api.CodeFencedFile, n.save(n.file()))
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// uninformedMembers returns the members that may not know the newest generation. They may be running a second primary.
func (n *Monitor) uninformedMembers() []cluster.Member {
	g, others, leftBehind := n.Newest(), n.OtherMembers(), n.leftBehindMembers()
	n.mu.Lock()
	defer n.mu.Unlock()
	kept := slices.DeleteFunc(others, func(m cluster.Member) bool { return !slices.Contains(g.Kept, m.Name) || n.informed[m.Name] == g.ID })
	return append(kept, leftBehind...)
}

func (n *Monitor) leftBehindMembers() []cluster.Member {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.leftBehind)
}

// generationFor returns the newest generation as the named node should see it. A node that was removed later must not follow.
func (n *Monitor) generationFor(name string) Generation {
	g := n.Newest()
	g.Former = nil
	if n.isRemovedFromNewest(name) {
		return g.without(name)
	}
	return g
}

func (g Generation) without(name string) Generation {
	g.Kept = slices.DeleteFunc(slices.Clone(g.Kept), func(kept string) bool { return kept == name })
	return g
}
