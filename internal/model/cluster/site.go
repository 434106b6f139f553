package cluster

import (
	"cmp"
	"slices"
	"time"
)

// Every member belongs to a site, and one site is active. Members of the other sites are remote: they are etcd learners and
// asynchronous replicas (docs/guides/second-site.md).

const (
	// DefaultSite is the site of the node that ran init. It is stored as "", so a cluster with one site stores no site at all.
	DefaultSite = "main"
	// MaxMembersWithSites follows from etcd's limit on learners: after a site move, all members but one are learners at first.
	MaxMembersWithSites = 9

	macKindSite = "site"
)

// SiteName returns the name of the member's site.
func (m Member) SiteName() string { return cmp.Or(m.Site, DefaultSite) }

// ActiveSite returns the name of the site that has etcd's voters.
func (s Settings) ActiveSite() string { return cmp.Or(s.Site, DefaultSite) }

// IsRemote reports whether m is outside the active site.
func (s Settings) IsRemote(m Member) bool { return m.SiteName() != s.ActiveSite() }

// HasSites reports whether any member is outside the default site.
func HasSites(members []Member) bool {
	return slices.ContainsFunc(members, func(m Member) bool { return m.Site != "" })
}

// SiteClaim states that a generation of the cluster has made a site active.
type SiteClaim struct {
	Generation uint64
	ID, Site   string
}

// SignSite returns the proof that a data node made the claim.
func (k SealingKey) SignSite(clusterID string, c SiteClaim) ([]byte, error) {
	return k.sign(clusterID, macKindSite, c)
}

// VerifySite checks a result of [SealingKey.SignSite].
func (k SealingKey) VerifySite(clusterID string, c SiteClaim, proof []byte) bool {
	return k.verify(clusterID, macKindSite, c, proof)
}

// MaxSiteRoundTrip is the longest supported round-trip time between two sites.
const MaxSiteRoundTrip = 400 * time.Millisecond

// InDifferentSites reports whether a and b name members of different sites.
func InDifferentSites(members []Member, a, b string) bool {
	i := slices.IndexFunc(members, func(m Member) bool { return m.Name == a })
	return i >= 0 && slices.ContainsFunc(members, func(m Member) bool { return m.Name == b && m.SiteName() != members[i].SiteName() })
}
