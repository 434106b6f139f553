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
// starts to require a grant. Only then does a record list the peers. A record without peers must be committed before any of this
// may change.
type heartbeatLease struct {
	status      HeartbeatStatus
	peers       []string
	ttl         time.Duration // of one grant
	selectedAt  Instant       // when peers and ttl were chosen
	effectiveAt Instant       // when the heartbeat process was first known to use them
	lastConfig  HeartbeatConfig
	// exiting is set when this daemon is about to exit; the heartbeat process may be replaced too.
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
	if cfg, ok = m.heartbeatConfig(now); !ok || (m.heartbeat.status.Ready && cfg.isEquivalent(m.heartbeat.lastConfig)) {
		return cfg, false
	}
	m.heartbeat.lastConfig = cfg
	return cfg, true
}

// isEquivalent reports whether c requests the same behavior as previous.
func (c HeartbeatConfig) isEquivalent(previous HeartbeatConfig) bool {
	same := c.Owner == previous.Owner && c.TTL == previous.TTL &&
		c.Revoke == previous.Revoke && slices.Equal(c.Peers, previous.Peers)
	return same && (c.TTL == 0 || (c.Rev == previous.Rev && c.Until == previous.Until))
}

func (m *Machine) heartbeatConfig(now Instant) (HeartbeatConfig, bool) {
	if !m.hasView || m.distrustReason != "" || m.fenceReason != "" ||
		(m.isOwner() && m.leaseExpiry == (Instant{}) && m.view.Record.State != Closed) {
		return HeartbeatConfig{}, false
	}
	cfg := HeartbeatConfig{At: now, Rev: m.view.RecordRev, ReadAt: m.lastRead}
	r := m.view.Record
	switch {
	case r == nil:
	case r.IsSealed(): // an earlier heartbeat process may have revoked a higher revision, of the next generation
		cfg.Owner, cfg.ReadAt = r.Owner, Instant{}
	case m.isOwner():
		cfg.Owner, cfg.Until = r.Owner, m.leaseExpiry
		if m.heartbeat.ttl > 0 {
			cfg.Peers, cfg.TTL = m.heartbeat.peers, m.heartbeat.ttl
		}
	default:
		cfg.Owner, cfg.Revoke = r.Owner, m.quorum && !m.wasSuspended(now)
		cfg.Peers, cfg.TTL = r.HeartbeatLease()
	}
	return cfg, true
}

// hasHeadroom reports whether the lease lasts long enough to commit a fallback record before it expires.
func (l heartbeatLease) hasHeadroom(now Instant) bool { return l.status.Until.Sub(now) >= l.ttl/2 }

// canRequireHeartbeat reports whether the kernel may be told to require heartbeats, so that the next record can list the peers.
func (m *Machine) canRequireHeartbeat(now Instant) bool {
	c := m.heartbeat
	if m.timers.HeartbeatTTL == 0 || c.ttl != m.timers.HeartbeatTTL || m.extension > 0 || c.exiting ||
		len(c.peers) == 0 || !slices.Equal(c.peers, c.status.Responsive) {
		return false
	}
	oldGrantsExpired := c.effectiveAt != (Instant{}) && now.Sub(c.effectiveAt) >= c.ttl+Margin(c.ttl)
	return (oldGrantsExpired || !m.disabled.enabled(guardListedPeers)) && c.hasHeadroom(now)
}

// requiresHeartbeat reports whether the kernel must require heartbeats while this node's gate is open.
func (m *Machine) requiresHeartbeat(now Instant) bool {
	return (m.heartbeat.advertised && m.disabled.enabled(guardCommitFirst)) || m.canRequireHeartbeat(now)
}

// advertisePeers adds the heartbeat peers and TTL to r if the kernel enforces the heartbeat lease.
func (m *Machine) advertisePeers(r *Record, now Instant) {
	if r.State == Open && m.canRequireHeartbeat(now) && (m.heartbeat.enforced || !m.disabled.enabled(guardKernelFirst)) {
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
	c := m.heartbeat
	switch {
	case c.advertised:
		return max(c.status.Until.Sub(now), time.Millisecond), ""
	case m.timers.HeartbeatTTL == 0:
	case c.status.ConfigAt == (Instant{}):
		return 0, "the heartbeat process is not running yet"
	case len(c.status.Responsive) == 0:
		return 0, "no other member answers heartbeats"
	default:
		return 0, "heartbeats have only just started"
	}
	return 0, ""
}

// needsFallback reports whether a record without peers must be written immediately, for example because commits succeed but the
// listed peers do not reply.
func (m *Machine) needsFallback(now Instant) bool {
	return m.heartbeat.advertised && !m.canRequireHeartbeat(now)
}
