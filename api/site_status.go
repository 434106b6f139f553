package api

import (
	"fmt"
	"time"

	"pgha/internal/model/cluster"
)

// SitesText names the active site and the recovery point of each remote data node. It is "" for a cluster without sites.
func (s Status) SitesText() string {
	if s.ActiveSite == "" {
		return ""
	}
	text := s.ActiveSite + " is active"
	for _, m := range s.Members {
		if m.Remote && m.Role == cluster.RoleData {
			text += "; " + m.RecoveryPointText(s.At)
		}
	}
	return text
}

// RecoveryPointText describes the commits that a remote replica is known to have.
func (m MemberStatus) RecoveryPointText(now time.Time) string {
	if m.RecoveryPoint.IsZero() {
		return fmt.Sprintf("the recovery point of %s in %s is unknown", m.Name, m.Site)
	}
	age := max(0, now.Sub(m.RecoveryPoint)).Truncate(time.Second) + time.Second // rounded up, because the text is a guarantee
	return fmt.Sprintf("%s in %s has every commit older than %s", m.Name, m.Site, age)
}
