package node

import (
	"time"

	"pgha/internal/model/cluster"
)

// SiteDelay is how much longer a request to another site may take: one round trip each for TCP, TLS and the request.
const SiteDelay = 3 * cluster.MaxSiteRoundTrip

// InDifferentSites reports whether a and b are members, and of different sites.
func (w World) InDifferentSites(a, b string) bool {
	return cluster.InDifferentSites(w.Members, a, b)
}

// InOtherSite reports whether a member is outside this node's site, whichever site is active.
func (n *Node) InOtherSite(name string) bool { return n.World().InDifferentSites(n.Config.Name, name) }

// TimeoutFor extends the timeout of a request to a member of another site. An unreachable member gets no extra time, so a lost
// site delays operations no longer than a lost host does.
func (n *Node) TimeoutFor(name string, timeout time.Duration) time.Duration {
	if n.InOtherSite(name) && !n.Peers.isUnreachable(name) {
		return timeout + SiteDelay
	}
	return timeout
}

func (p *Peers) isUnreachable(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unreachable[name]
}
