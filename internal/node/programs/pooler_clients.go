package programs

import (
	"context"
	"maps"

	"pgha/internal/gate/kernel"
)

// PoolerClientCloser returns a function that disconnects PgBouncer's idle clients and returns the number of clients found.
// Clients that connect after its first call are spared. It resets sockets because KILL_CLIENT needs a newer PgBouncer than Debian 12's.
func (m *Manager) PoolerClientCloser(ctx context.Context, k *kernel.Kernel) func() (int, error) {
	var first map[uint16]bool
	return func() (int, error) {
		if m.pooler.process.Load() == nil {
			return 0, nil
		}
		idle, err := m.PoolerConsole().IdleByPort(ctx)
		if err != nil {
			return 0, err
		}
		if first == nil {
			first = idle
		}
		maps.DeleteFunc(idle, func(port uint16, _ bool) bool { _, known := first[port]; return !known })
		_, err = k.KillMatching(ctx, []kernel.PortFilter{{Local: poolerPort}}, func(s kernel.Session) bool {
			return s.Local.Addr().String() == "127.0.0.2" && idle[s.Remote.Port()]
		})
		return len(idle), err
	}
}
