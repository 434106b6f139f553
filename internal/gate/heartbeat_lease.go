package gate

import (
	"slices"
	"strings"
	"time"
)

// heartbeatLease is the owner's state of the heartbeat lease: the peers that may hold its gate open, and whether the kernel
// requires their grants.
//
// The order matters. First the heartbeat process queries only these peers until all other grants have expired. Then the kernel
// starts to require a grant. Only then does a record list the peers. A record without peers, the fallback record,
// must be committed before any of this may change.
type heartbeatLease struct {
	status      HeartbeatStatus // the last one from the heartbeat process
	peers       []string
	ttl         time.Duration   // of one grant
	selectedAt  Instant         // when peers and ttl were chosen
	effectiveAt Instant         // when the heartbeat process was first known to use them
	lastConfig  HeartbeatConfig // the last one sent to the heartbeat process
	// exiting is set when this daemon is about to exit, which may replace the heartbeat process too, and during a site move.
	exiting bool
	// enforced is set when the kernel is known to require a grant.
	enforced bool
	// advertised is set when a record that lists the peers may have been committed.
	advertised bool
}

// SetHeartbeatStatus records the status of the local heartbeat process and reports whether the driver should re-evaluate immediately.
func (m *Machine) SetHeartbeatStatus(status HeartbeatStatus, now Instant) bool {
	before := m.heartbeat.status
	m.heartbeat.status = status
	m.heartbeat.selectPeers(m.timers.HeartbeatTTL, now)
	if m.heartbeat.effectiveAt == (Instant{}) && status.ConfigAt.Mono >= m.heartbeat.selectedAt.Mono {
		m.heartbeat.effectiveAt = now
	}
	return status.RevokedRev != before.RevokedRev || !slices.Equal(status.Responsive, before.Responsive)
}

// selectPeers updates the peers to query, unless a record may list the current peers.
func (l *heartbeatLease) selectPeers(d time.Duration, now Instant) {
	if !l.advertised && (l.ttl != d || !slices.Equal(l.peers, l.status.Responsive)) {
		l.peers, l.ttl = l.status.Responsive, d
		l.selectedAt, l.effectiveAt = now, Instant{}
	}
}

// NextHeartbeatConfig returns the configuration to send to the heartbeat process; ok is false if there is no update. The process
// keeps its last configuration while a new daemon does not yet know the state.
func (m *Machine) NextHeartbeatConfig(now Instant) (cfg HeartbeatConfig, ok bool) {
	m.heartbeat.selectPeers(m.timers.HeartbeatTTL, now) // the profile may have changed
	cfg, ok = m.heartbeatConfig(now)
	isUpToDate := m.heartbeat.status.Ready && cfg.isEquivalent(m.heartbeat.lastConfig)
	if !ok || isUpToDate {
		return cfg, false
	}
	m.heartbeat.lastConfig = cfg
	return cfg, true
}

// isEquivalent reports whether c requests the same behavior as previous.
func (c HeartbeatConfig) isEquivalent(previous HeartbeatConfig) bool {
	same := c.Owner == previous.Owner && c.TTL == previous.TTL &&
		c.Revoke == previous.Revoke && slices.Equal(c.Peers, previous.Peers)
	usesLease := c.TTL != 0 // otherwise a renewal of the write lease does not concern the heartbeat process
	sameRenewal := c.Rev == previous.Rev && c.Until == previous.Until
	return same && (!usesLease || sameRenewal)
}

// heartbeatConfig returns the configuration that follows from the last view, or false if the heartbeat process should keep its own.
func (m *Machine) heartbeatConfig(now Instant) (HeartbeatConfig, bool) {
	hasUsableView := m.hasView && m.distrustReason == "" && m.fenceReason == ""
	// An owner that has not renewed yet, as after a restart of its daemon, would send a zero Until, which stops the heartbeats.
	awaitsFirstRenewal := m.isOwner() && m.leaseExpiry == (Instant{}) && m.view.Record.State != Closed
	if !hasUsableView || awaitsFirstRenewal {
		return HeartbeatConfig{}, false
	}
	cfg := HeartbeatConfig{At: now, Rev: m.view.RecordRev, ReadAt: m.lastRead}
	r := m.view.Record
	switch {
	case r == nil: // there is no owner, and so no lease to request or to revoke
	case r.IsSealed():
		// A site move is replacing this etcd cluster, and an earlier heartbeat process may have revoked a higher revision in the new
		// one. Without ReadAt, a new process does not become ready.
		cfg.Owner, cfg.ReadAt = r.Owner, Instant{}
	case m.isOwner():
		cfg.Owner, cfg.Until = r.Owner, m.leaseExpiry
		if m.heartbeat.ttl > 0 {
			cfg.Peers, cfg.TTL = m.heartbeat.peers, m.heartbeat.ttl
		}
	default:
		cfg.Owner, cfg.Revoke = r.Owner, m.hasLiveQuorum(now)
		cfg.Peers, cfg.TTL = r.HeartbeatLease()
	}
	return cfg, true
}

// hasHeadroom reports whether the lease lasts long enough to commit a fallback record before it expires.
func (l heartbeatLease) hasHeadroom(now Instant) bool { return l.status.Until.Sub(now) >= l.ttl/2 }

// canRequireHeartbeat reports whether the kernel may be told to require heartbeats, so that the next record can list the peers.
func (m *Machine) canRequireHeartbeat(now Instant) bool {
	lease := m.heartbeat
	matchesProfile := m.timers.HeartbeatTTL != 0 && lease.ttl == m.timers.HeartbeatTTL
	peersRespond := len(lease.peers) > 0 && slices.Equal(lease.peers, lease.status.Responsive)
	needsLongPromise := m.IsExtending() || lease.exiting // for a restart of the daemon or a site move
	if !matchesProfile || !peersRespond || needsLongPromise {
		return false
	}
	oldGrantsExpired := lease.effectiveAt != (Instant{}) && now.Sub(lease.effectiveAt) >= lease.ttl+Margin(lease.ttl)
	return (oldGrantsExpired || !m.disabled.enabled(guardListedPeers)) && lease.hasHeadroom(now)
}

// requiresHeartbeat reports whether the kernel must require heartbeats while this node's gate is open.
func (m *Machine) requiresHeartbeat(now Instant) bool {
	return (m.heartbeat.advertised && m.disabled.enabled(guardCommitFirst)) || m.canRequireHeartbeat(now)
}

// advertisePeers adds the heartbeat peers and TTL to r if the kernel enforces the heartbeat lease.
func (m *Machine) advertisePeers(r *Record, now Instant) {
	isEnforced := m.heartbeat.enforced || !m.disabled.enabled(guardKernelFirst)
	if r.State == Open && m.canRequireHeartbeat(now) && isEnforced {
		r.HeartbeatMS, r.HeartbeatPeers = m.heartbeat.ttl.Milliseconds(), strings.Join(m.heartbeat.peers, ",")
	}
}

// ApplyFailed records that the kernel did not apply w. If the kernel cannot enforce heartbeats, the gate must still stay open on
// the promise alone.
func (m *Machine) ApplyFailed(w DesiredState) {
	if w.RequireHeartbeat {
		m.heartbeat.effectiveAt = Instant{}
	}
}

// heartbeatRemaining returns the time left on the heartbeat lease, or the reason why the lease is inactive although the profile
// enables it.
func (m *Machine) heartbeatRemaining(now Instant) (left time.Duration, inactiveReason string) {
	lease := m.heartbeat
	switch {
	case lease.advertised:
		return max(lease.status.Until.Sub(now), time.Millisecond), ""
	case m.timers.HeartbeatTTL == 0: // the profile has no heartbeat lease
		return 0, ""
	case lease.status.ConfigAt == (Instant{}):
		return 0, "the heartbeat process is not running yet"
	case len(lease.status.Responsive) == 0:
		return 0, "no other member answers heartbeats"
	}
	return 0, "heartbeats have only just started"
}

// needsFallback reports whether a record without peers must be written immediately, for example because commits succeed but the
// listed peers do not reply.
func (m *Machine) needsFallback(now Instant) bool {
	return m.heartbeat.advertised && !m.canRequireHeartbeat(now)
}
