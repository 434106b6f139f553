package programs

import (
	"context"
	"maps"
	"net/netip"

	"pgha/internal/gate/kernel"
)

// PoolerClientCloser returns a function that disconnects PgBouncer's idle clients and returns the number of clients found.
// Clients that connect after its first call are spared. It resets sockets because KILL_CLIENT needs a newer PgBouncer than Debian 12's.
func (m *Manager) PoolerClientCloser(ctx context.Context, k *kernel.Kernel) func() (int, error) {
	var first map[netip.AddrPort]bool
	return func() (int, error) {
		if m.pooler.process.Load() == nil {
			return 0, nil
		}
		idle, err := m.PoolerConsole().IdleClients(ctx)
		if err != nil {
			return 0, err
		}
		if first == nil {
			first = idle
		}
		maps.DeleteFunc(idle, func(client netip.AddrPort, _ bool) bool { _, known := first[client]; return !known })
		bypassed := m.n.Config.Ports.ReadWrite
		_, err = k.KillMatching(ctx, []kernel.PortFilter{{Local: poolerPort}, {Local: bypassed}}, func(s kernel.Session) bool {
			return (s.Local == PoolerListener || s.Local.Port() == bypassed) && idle[s.Remote]
		})
		return len(idle), err
	}
}
