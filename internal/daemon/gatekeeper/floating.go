package gatekeeper

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
	"pgha/internal/host/floatip"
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
	start, waiting := time.Now(), true
	for err == nil && waiting {
		if time.Since(start) >= maxOneShotAge || !poll.Sleep(ctx, handshakeDelay) {
			break
		}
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
	ports := append(k.clientPorts(), kernel.PortFilter{Local: k.n.Config.Ports.Postgres})
	usesAddress := func(s kernel.Session) bool { return k.untranslated(s).Local.Addr() == local }
	if _, err := k.Kernel.KillMatching(context.Background(), ports, usesAddress); err != nil {
		k.n.Log.Warn("sessions through the floating address may hang", "err", err)
	}
	// If the address returns within two minutes, a tracking entry or a socket in TIME_WAIT would keep a later connection from the same
	// client port from being reset. There may be many, and the address must not wait for them.
	go func() {
		trackErr := floatip.ForgetTracked(local)
		if _, err := k.Kernel.DropTimeWait(context.Background(), local, k.clientPorts()); err != nil || trackErr != nil {
			k.n.Log.Warn("the kernel remembers closed sessions of the floating address", "err", errors.Join(trackErr, err))
		}
	}()
}

// ListConnections returns the connections from other hosts to the client ports of a local address.
func (k *Keeper) ListConnections(ctx context.Context, local netip.Addr) ([]floatip.Connection, error) {
	sessions, err := k.Kernel.ListSessions(ctx, append(k.clientPorts(), kernel.PortFilter{Local: k.n.Config.Ports.Postgres}))
	var connections []floatip.Connection
	for _, s := range sessions {
		if s = k.untranslated(s); s.Local.Addr() == local && s.Remote.Addr() != local {
			connections = append(connections, floatip.Connection{Client: s.Remote, Port: s.Local.Port()})
		}
	}
	return connections, err
}

// untranslated returns a session with the addresses that its client sees. They differ from the socket's after a bypass.
func (k *Keeper) untranslated(s kernel.Session) kernel.Session {
	if s.Local.Port() != k.n.Config.Ports.Postgres {
		return s
	}
	return k.bypass.kernel.Untranslated(context.Background(), s)
}

func (k *Keeper) clientPorts() []kernel.PortFilter {
	ports := []kernel.PortFilter{{Local: k.n.Config.Ports.ReadWrite}, {Local: k.n.Config.Ports.ReadOnly}}
	if port := k.n.World().Settings.DirectPort; port != 0 {
		ports = append(ports, kernel.PortFilter{Local: port})
	}
	return ports
}
