package cluster

import (
	"net/netip"
	"slices"

	"pgha/internal/model/pki"
)

// Own returns the role of the certificate with which pgha on such a node authenticates to its peers.
func (r NodeRole) Own() pki.Role {
	if r == RoleData {
		return pki.RoleNode
	}
	return pki.RoleWitness
}

// Roles returns the roles of the certificates that such a node holds, in a fixed order, starting with [NodeRole.Own]. A witness
// serves no data and has only that certificate.
func (r NodeRole) Roles() []pki.Role {
	if r == RoleData {
		return []pki.Role{r.Own(), pki.RolePostgres, pki.RoleHAProxy, pki.RolePatroni, pki.RoleAdmin}
	}
	return []pki.Role{r.Own()}
}

// Common names of the certificates that are not named after their node.
const (
	HAProxyCN = "haproxy"
	PatroniCN = "patroni"
	AdminCN   = "pgha-admin"
	PoolerCN  = "pgha-pooler"
)

// LeafSpecs is the single, deterministic source of the contents of self's certificates at init, join and renewal. members need
// not include self.
//
// Each certificate covers its node's name and address, and localhost. PostgreSQL's also covers every member and the load
// balancer, because a client that verifies the name may connect to any of them. The admin certificate is only for clients and has
// no host names.
func LeafSpecs(id Identity, self Member, members []Member, s Settings) map[pki.Role]pki.LeafSpec {
	own := sanSet{}
	own.add(self.Name, "localhost", "127.0.0.1", "::1", self.Addr.String())
	all := sanSet{}
	all.add(self.SANs...)
	all.add(s.SANs...)
	for _, a := range s.Floating {
		all.add(a.String())
	}
	for _, m := range members {
		all.add(m.Name, m.Addr.String())
		all.add(m.SANs...)
	}
	all.add(own.dns...)
	for _, ip := range own.ips {
		all.add(ip.String())
	}

	specs := map[pki.Role]pki.LeafSpec{}
	roles := self.Role.Roles()
	if s.Pooler != "" && self.Role == RoleData {
		roles = append(roles, pki.RolePooler)
	}
	for _, role := range roles {
		spec := pki.LeafSpec{
			Identity:   pki.Identity{ClusterID: id.ID, Node: self.Name, Role: role},
			CommonName: self.Name,
			Lifetime:   pki.LeafLifetime,
		}
		n := own
		switch role {
		case pki.RoleWitness:
			spec.Lifetime = pki.WitnessLifetime
		case pki.RolePostgres:
			n, spec.IPsAsDNSNames = all, true
		case pki.RolePooler: // looks like PostgreSQL to clients
			spec.CommonName, n, spec.IPsAsDNSNames = PoolerCN, all, true
		case pki.RoleHAProxy:
			spec.CommonName = HAProxyCN
		case pki.RolePatroni:
			spec.CommonName = PatroniCN
		case pki.RoleAdmin:
			spec.CommonName = AdminCN
			n = sanSet{}
		}
		spec.DNSNames, spec.IPs = n.sorted()
		specs[role] = spec
	}
	return specs
}

// sanSet collects the subject alternative names of a certificate.
type sanSet struct {
	dns []string
	ips []netip.Addr
}

func (s *sanSet) add(values ...string) {
	for _, v := range values {
		if ip, err := netip.ParseAddr(v); err == nil {
			s.ips = append(s.ips, ip.Unmap())
		} else if v != "" {
			s.dns = append(s.dns, v)
		}
	}
}

func (s sanSet) sorted() ([]string, []netip.Addr) {
	dns, ips := slices.Clone(s.dns), slices.Clone(s.ips)
	slices.Sort(dns)
	slices.SortFunc(ips, netip.Addr.Compare)
	return slices.Compact(dns), slices.Compact(ips)
}
