package cluster

import (
	"slices"
	"time"
)

// MaxSiteRoundTrip is the longest supported round-trip time between two sites.
const MaxSiteRoundTrip = 400 * time.Millisecond

// InDifferentSites reports whether a and b name members of different sites.
func InDifferentSites(members []Member, a, b string) bool {
	i := slices.IndexFunc(members, func(m Member) bool { return m.Name == a })
	return i >= 0 && slices.ContainsFunc(members, func(m Member) bool { return m.Name == b && m.SiteName() != members[i].SiteName() })
}
