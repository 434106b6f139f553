package api

import (
	"fmt"
	"time"

	"pgha/internal/model/cluster"
)

// SiteMoveRequest asks to make the site of the local node active.
type SiteMoveRequest struct {
	// AllowDataLoss permits a forced move if the primary's site does not answer.
	AllowDataLoss bool `json:"allow_data_loss,omitempty"`
	// Repository applies to a forced move.
	Repository RepositoryChoice `json:"repository,omitzero"`
}

// SiteMoveResult is the result of a [SiteMoveRequest].
type SiteMoveResult struct {
	From       string `json:"from"` // a site
	To         string `json:"to"`
	Leader     string `json:"leader"`
	Generation uint64 `json:"generation"`
	Forced     bool   `json:"forced"`
	// Paused is how long the switchover of a planned move interrupted writes, in nanoseconds.
	Paused time.Duration `json:"paused,omitempty"`
	// LostAfter is set after a forced move, if known: only commits acknowledged after this time can be missing.
	LostAfter time.Time `json:"lost_after,omitzero"`
}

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
