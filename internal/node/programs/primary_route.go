package programs

import (
	"net/netip"

	"pgha/internal/model/cluster"
)

// PrimaryRoute returns the listener of this node's HAProxy that leads to the primary without the pooler, which accepts no certificates.
func PrimaryRoute(self cluster.Member, s cluster.Settings) netip.AddrPort {
	if s.Pooler != "" {
		return PoolerRoute
	}
	return netip.AddrPortFrom(self.Addr, self.Ports.ReadWrite)
}
