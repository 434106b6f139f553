package programs

import (
	"context"
	"net/netip"
	"os"
	"strconv"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/gate/kernel"
)

var (
	// PoolerListener is where PgBouncer accepts clients.
	PoolerListener = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), poolerPort)
	// PoolerRoute is the listener of HAProxy that leads PgBouncer to the primary.
	PoolerRoute = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), poolerPort)
)

// HasPooler reports whether this daemon supervises a PgBouncer.
func (m *Manager) HasPooler() bool { return m.pooler.process.Load() != nil }

// PoolerLayout describes PgBouncer for the bypass. It is zero on an IPv6 node, and until PgBouncer's user exists.
func (m *Manager) PoolerLayout() kernel.PoolerLayout {
	user, err := host.LocalCredential(poolerUser)
	if err != nil || !m.n.Config.Address.Is4() {
		return kernel.PoolerLayout{}
	}
	return kernel.PoolerLayout{ClientPort: m.n.Config.Ports.ReadWrite, Listener: PoolerListener, Route: PoolerRoute, UID: user.Uid}
}

// RelayingPooler returns the process ID of a PgBouncer that relays cancel requests itself, or 0.
func (m *Manager) RelayingPooler() int {
	p := m.pooler.process.Load()
	if p == nil || m.pooler.peerID.Load() == 0 {
		return 0
	}
	return p.Status().PID
}

// PooledSince returns since when the running PgBouncer gets all new clients, if it does.
func (m *Manager) PooledSince(ctx context.Context) (since time.Time, ok bool) {
	p := m.pooler.process.Load()
	ready, err := os.Stat(m.poolerReadyMarker())
	if p == nil || err != nil {
		return since, false
	}
	since = p.Status().StartedAt
	if ready.ModTime().After(since) {
		since = ready.ModTime()
	}
	_, err = m.PoolerConsole().Version(ctx) // it may not listen yet
	return since, err == nil
}

// OpenPooler lets a PgBouncer process accept the clients of the bypass for the rest of its life.
func (m *Manager) OpenPooler(ctx context.Context, pid int) error {
	ctx, cancel := context.WithTimeout(ctx, hostUnitTimeout)
	defer cancel()
	return m.runOnHost(ctx, hostPoolerSocket, strconv.Itoa(pid))
}

func makePoolerTransparent(process string) error {
	pid, err := strconv.Atoi(process)
	if err != nil {
		return err
	}
	return kernel.MakeTransparent(pid, PoolerListener)
}
