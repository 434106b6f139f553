package node

import (
	"slices"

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
