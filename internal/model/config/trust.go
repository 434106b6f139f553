package config

import (
	"net/netip"

	"pgha/internal/model/cluster"
)

// Trust is what a data node knows without believing etcd, which a witness can write.
type Trust struct {
	// Enforced means that all data nodes sign the settings. The node then ignores unsigned ones, and restricts Patroni.
	Enforced bool `json:"enforced,omitempty"`
	// Addresses has the address that each data node has stated for itself.
	Addresses map[string]netip.Addr `json:"addresses,omitempty"`
}

// TrustAtJoin returns the trust of a new data node, which believes the data node that admitted it.
func TrustAtJoin(members []cluster.Member) Trust {
	t := Trust{Enforced: true, Addresses: map[string]netip.Addr{}}
	for _, m := range members {
		if m.Role == cluster.RoleData {
			t.Addresses[m.Name] = m.Addr
		}
	}
	return t
}
