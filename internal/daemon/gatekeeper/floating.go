package gatekeeper

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
	"pgha/internal/host/floatip"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
)

// handshakeDelay lets TCP handshakes in flight complete.
const handshakeDelay = 50 * time.Millisecond

// holdFloating holds new connections to the floating address, and waits until the accepted ones have reached the server. A
// connection that waited in this node's HAProxy would break when the address moves, but a repeated SYN reaches the next primary.
func (k *Keeper) holdFloating(ctx context.Context, p *plannedStop) {
	a := p.syncFloating()
	if !a.IsValid() {
		return
	}
	ports := k.clientPorts()
	err := k.Kernel.HoldAddress(ctx, a, ports, maxOneShotAge+maxHold+switchover.HoldTimeout)
	for start, waiting := time.Now(), true; err == nil && waiting && time.Since(start) < maxOneShotAge && poll.Sleep(ctx, handshakeDelay); {
		waiting, err = k.Kernel.HasUnanswered(ctx, a, ports)
	}
	if err != nil {
		k.n.Log.Warn("new connections to the floating address may fail", "err", err)
	}
}

// releaseFloating ends the hold once the address has left this node, or this node has kept the write lease.
func (k *Keeper) releaseFloating(p *plannedStop) {
	ctx, cancel := context.WithTimeout(context.Background(), switchover.HoldTimeout)
	defer cancel()
	poll.Holds(ctx, drainPollInterval, 0, func() bool { return k.Gate.Status().State != gate.Closed })
	if p.syncFloating().IsValid() {
		_ = k.Kernel.ReleaseAddress(ctx) // the hold also expires
	}
}

// ResetSessions resets the client sessions on a local address.
func (k *Keeper) ResetSessions(local netip.Addr) {
	_, err := k.Kernel.KillMatching(context.Background(), k.clientPorts(), func(s kernel.Session) bool { return s.Local.Addr() == local })
	if err != nil {
		k.n.Log.Warn("sessions through the floating address may hang", "err", err)
	}
	// If the address returns within a minute, a socket in TIME_WAIT would keep a later connection from the same client port from being
	// reset. There may be many, and the address must not wait for them.
	go func() {
		if _, err := k.Kernel.DropTimeWait(context.Background(), local, k.clientPorts()); err != nil {
			k.n.Log.Warn("closed sessions of the floating address stay in TIME_WAIT", "err", err)
		}
	}()
}

// ListConnections returns the connections from other hosts to the client ports of a local address. The socket of a translated connection
// does not show the address and port that its client has used, so it is listed with each port; a client ignores a wrong tickle.
func (k *Keeper) ListConnections(ctx context.Context, local netip.Addr) ([]floatip.Connection, error) {
	server, members, bypassed := k.n.Config.Ports.Postgres, k.n.World().Members, k.bypassedPorts()
	sessions, err := k.Kernel.ListSessions(ctx, append(k.clientPorts(), kernel.PortFilter{Local: server}))
	var connections []floatip.Connection
	for _, s := range sessions {
		var ports []uint16
		switch {
		case s.Local.Port() != server && s.Local.Addr() == local && s.Remote.Addr() != local:
			ports = []uint16{s.Local.Port()}
		case s.Local.Port() == server && !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Addr == s.Remote.Addr() }):
			ports = bypassed
		}
		for _, port := range ports {
			connections = append(connections, floatip.Connection{Client: s.Remote, Port: port})
		}
	}
	return connections, err
}

func (k *Keeper) clientPorts() []kernel.PortFilter {
	ports := []kernel.PortFilter{{Local: k.n.Config.Ports.ReadWrite}, {Local: k.n.Config.Ports.ReadOnly}}
	if port := k.n.World().Settings.DirectPort; port != 0 {
		ports = append(ports, kernel.PortFilter{Local: port})
	}
	return ports
}
