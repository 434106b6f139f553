package node

import (
	"pgha/api"
	"pgha/internal/model/cluster"
)

// applySites adds the members' sites to o and returns the active site, or "" if the cluster has only the default site.
func (o *observation) applySites(w World, reports map[string]api.Report) string {
	if !cluster.HasSites(w.Members) {
		return ""
	}
	for i := range o.members {
		m := &o.members[i]
		m.Site, m.Remote = w.SiteOf(m.Name), w.IsPassive(m.Name)
		if m.Remote {
			m.RecoveryPoint, m.LacksCommits = reports[m.Name].RecoveryPoint, false
		}
	}
	return w.Settings.ActiveSite()
}
