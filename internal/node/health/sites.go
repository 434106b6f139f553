package health

import (
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// maxRecoveryPointAge is the age above which the cluster is degraded.
const maxRecoveryPointAge = time.Minute

// siteObservation is zero in a cluster without sites.
type siteObservation struct {
	at       time.Time
	active   string
	moving   bool
	sealedBy string // the owner of a sealed gate record
}

// applySites adds the members' sites to o and returns the active site, or "" if the cluster has only the default site.
func (o *observation) applySites(w node.World, reports map[string]api.Report) string {
	if !cluster.HasSites(w.Members) {
		return ""
	}
	o.sites = siteObservation{at: time.Now(), active: w.Settings.ActiveSite(), moving: w.MovingTo != ""}
	if r, err := gate.ParseRecord(w.Record); err == nil && r.IsSealed() {
		o.sites.sealedBy = r.Owner
	}
	for i := range o.members {
		m := &o.members[i]
		m.Site, m.Remote = w.SiteOf(m.Name), w.IsPassive(m.Name)
		if g := reports[m.Name].Gate; m.Remote { // its gate calls it behind because of its site alone
			m.LacksCommits = m.LacksCommits && g != nil && g.WAL.LSN != 0 && !g.WAL.Reaches(g.Acked)
		}
		if m.Remote && o.leader == "" { // the primary's last known position is stale if the link is cut
			m.LagBytes = -1
		}
		if r := reports[m.Name]; m.Remote && !r.RecoveryPoint.IsZero() {
			m.RecoveryPoint = r.RecoveryPoint.Add(-r.ClockOffset) // by this node's clock, like Status.At
		}
	}
	return o.sites.active
}

func isRemoteReplica(m api.MemberStatus) bool { return m.Remote && m.Role == cluster.RoleData }

// siteConditions reports old recovery points and an interrupted site move.
func siteConditions(o observation) (out api.Conditions) {
	for _, m := range o.members {
		if age := o.sites.at.Sub(m.RecoveryPoint); !m.RecoveryPoint.IsZero() && age > maxRecoveryPointAge {
			message := fmt.Sprintf("%s in site %s may lack the commits of the last %s", m.Name, m.Site, age.Round(time.Second))
			out = append(out, api.CodeSiteLagging.New(message, "check the link, and run on "+m.Name+": pgha doctor").On(m.Name))
		}
		if m.Name == o.leader && m.Site != o.sites.active && !o.sites.moving {
			message := fmt.Sprintf("the primary %s is in site %s, but the votes are still in site %s", m.Name, m.Site, o.sites.active)
			remedy := "repeat pgha site move on " + m.Name + ", or go back with pgha switchover"
			out = append(out, api.CodeSiteMoveUnfinished.New(message, remedy).On(m.Name))
		}
	}
	return out
}
