package node

import (
	"net/netip"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// KeyMovingTo is the etcd key of [World.MovingTo], relative to pgha's prefix. It has a lease, so it ends with the operation.
const KeyMovingTo = "moving-to"

// SiteOf returns the site of the named member, or "" if there is no such member.
func (w World) SiteOf(name string) string {
	if i := slices.IndexFunc(w.Members, func(m cluster.Member) bool { return m.Name == name }); i >= 0 {
		return w.Members[i].SiteName()
	}
	return ""
}

// IsRemote reports whether the named member is outside the active site.
func (w World) IsRemote(name string) bool {
	site := w.SiteOf(name)
	return site != "" && site != w.Settings.ActiveSite()
}

// IsPassive reports whether the named member's site keeps it from becoming the primary.
func (w World) IsPassive(name string) bool {
	return w.IsRemote(name) && name != w.MovingTo && name != w.View.Leader
}

// DataNodesIn returns the data nodes of a site.
func (w World) DataNodesIn(site string) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(w.Members),
		func(m cluster.Member) bool { return m.Role != cluster.RoleData || m.SiteName() != site })
}

// PromotableNodes returns the data nodes of the active site, and the target of a site move.
func (w World) PromotableNodes() []cluster.Member {
	return slices.DeleteFunc(slices.Clone(w.Members),
		func(m cluster.Member) bool { return m.Role != cluster.RoleData || w.IsPassive(m.Name) })
}

// Tags returns the Patroni tags for m.
func (w World) Tags(m cluster.Member) patroni.Tags {
	// Commits do not wait for a node in maintenance, so stopping it stalls no client. A node that remains primary is not tagged,
	// or no node would be promoted after its restart.
	if m.Maintenance != nil && !m.Maintenance.Primary {
		return patroni.Tags{NoFailover: true, NoSync: true}
	}
	// In synchronous mode the sync key prevents a promotion. The tag would also prevent the failover to the target of an
	// interrupted move, which may be the only node with all commits.
	tags := patroni.Tags{NoSync: w.Settings.IsRemote(m), NoFailover: w.Settings.Async && w.IsPassive(m.Name)}
	switch w.MovingTo {
	case "":
	case w.View.Leader:
		tags.NoSync = m.SiteName() != w.SiteOf(w.MovingTo)
	default: // the switchover needs its target as the synchronous standby
		tags.NoSync = m.Name != w.MovingTo
	}
	return tags
}

// privateRanges are the address ranges that are not routed on the internet.
var privateRanges = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("192.168.0.0/16"),
	netip.MustParsePrefix("100.64.0.0/10"), netip.MustParsePrefix("fc00::/7"),
}

// SilentSiteNetworks returns the networks in which an unknown node may announce a forced move to the member self: those around
// each data node of another site that has no report.
func (w World) SilentSiteNetworks(self string, reports map[string]api.Report) (networks []netip.Prefix) {
	for _, m := range w.Members {
		if _, answers := reports[m.Name]; !answers && m.Role == cluster.RoleData && w.InDifferentSites(self, m.Name) {
			networks = append(networks, networkAround(m.Addr))
		}
	}
	slices.SortFunc(networks, netip.Prefix.Compare)
	return slices.Compact(networks)
}

// networkAround returns the private range of an address, or the smallest network that is routed on the internet.
func networkAround(a netip.Addr) netip.Prefix {
	a = a.Unmap()
	if i := slices.IndexFunc(privateRanges, func(p netip.Prefix) bool { return p.Contains(a) }); i >= 0 {
		return privateRanges[i]
	}
	if a.Is4() {
		return netip.PrefixFrom(a, 24).Masked()
	}
	return netip.PrefixFrom(a, 48).Masked()
}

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
