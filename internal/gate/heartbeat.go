package gate

import (
	"maps"
	"slices"
	"time"
)

// MaxHeartbeatTTL is the longest time that one grant may hold an owner's gate open. A new heartbeat process assumes that its
// predecessor has just granted this much.
const MaxHeartbeatTTL = time.Second

// HeartbeatInterval is how often an owner asks each peer to renew its heartbeat lease.
const HeartbeatInterval = 100 * time.Millisecond

// HeartbeatConfig is the daemon's instruction to its heartbeat process. It stays in effect after the daemon exits.
type HeartbeatConfig struct {
	At Instant `json:"at"` // issue time; older configurations are ignored
	// Owner and Rev are the record's owner and revision. ReadAt is when the transaction that read them was sent.
	Owner  string  `json:"owner"`
	Rev    int64   `json:"rev"`
	ReadAt Instant `json:"read"`
	// Peers are the members that may hold the gate open, for TTL per grant. The list is empty if only the promise applies.
	Peers []string      `json:"who,omitempty"`
	TTL   time.Duration `json:"for,omitempty"`
	// Until is when the owner stops requesting grants.
	Until Instant `json:"until,omitzero"`
	// Revoke enables revocation of the heartbeat lease when the owner falls silent.
	Revoke bool `json:"close,omitempty"`
}

// HeartbeatStatus is the state that a heartbeat process reports to its daemon.
type HeartbeatStatus struct {
	// ConfigAt is the At of the configuration in effect. Ready means that the process serves lease requests: it knows a record
	// that was read after it started.
	ConfigAt Instant `json:"follows"`
	Ready    bool    `json:"known"`
	// Until is when the kernel closes the owner's gate unless another grant arrives.
	Until Instant `json:"until,omitzero"`
	// Responsive lists the members that reply.
	Responsive []string `json:"near,omitempty"`
	// RevokedRev is a revision that all listed peers have revoked and whose grants have all expired.
	RevokedRev int64 `json:"quiet,omitempty"`
}

// HeartbeatMachine is the state machine of a member's heartbeat process. It does no I/O: package heartbeat and the simulation
// drive it. It is not safe for concurrent use.
//
// It has three roles. The owner requests heartbeat leases, which hold its gate open. Every member grants them. A candidate asks
// the peers to revoke a revision of the record, after which they grant no lease until the owner commits a newer record.
type HeartbeatMachine struct {
	self      string
	disabled  guards
	startedAt Instant
	cfg       HeartbeatConfig

	// Grantor state.
	ready            bool               // the record was read after startedAt
	maxRevokedRev    int64              // only newer revisions get grants
	grantsExpireAt   Instant            // when all grants of this member have expired
	lastRequest      map[string]Instant // of any kind, by member
	lastLeaseRequest Instant
	nextTick         Instant // when this process should run next; a later start shows a suspension
	resumedAt        Instant // end of this process's last suspension

	// Owner state.
	until                 Instant            // the heartbeat lease's deadline in the kernel
	firstReply, lastReply map[string]Instant // of each member's current run of replies

	// Candidate state, for cfg.Rev.
	revokedBy map[string]bool    // peers that have revoked and whose grants have expired
	retryAt   map[string]Instant // when to ask a peer again
}

// NewHeartbeatMachine returns the initial state machine of the member self.
func NewHeartbeatMachine(self string, now Instant) *HeartbeatMachine {
	return &HeartbeatMachine{self: self, startedAt: now, grantsExpireAt: now.Add(MaxHeartbeatTTL + Margin(MaxHeartbeatTTL)),
		nextTick: now, resumedAt: now,
		lastRequest: map[string]Instant{}, firstReply: map[string]Instant{}, lastReply: map[string]Instant{},
		revokedBy: map[string]bool{}, retryAt: map[string]Instant{}}
}

// Configure applies a configuration from the daemon.
func (h *HeartbeatMachine) Configure(cfg HeartbeatConfig) {
	if cfg.At.Mono < h.cfg.At.Mono {
		return // stale, from an earlier daemon
	}
	if cfg.Rev != h.cfg.Rev || cfg.Owner != h.cfg.Owner {
		clear(h.revokedBy)
		clear(h.retryAt)
	}
	h.cfg = cfg
	// An earlier process can have revoked only the revisions up to one that was read after this process started.
	wasReadAfterStart := cfg.ReadAt.Mono >= h.startedAt.Mono
	if !h.ready && (wasReadAfterStart || !h.disabled.enabled(guardBoot)) {
		h.ready = true
		if h.disabled.enabled(guardBoot) {
			h.maxRevokedRev = max(h.maxRevokedRev, cfg.Rev)
		}
	}
}

// maxTickDelay is the lateness at which the process assumes that it was suspended. Silence during a suspension is no evidence
// about other members.
const maxTickDelay = 150 * time.Millisecond

// Tick detects a suspension of this process. Call it after each delay from [HeartbeatMachine.ScheduleTick] and before handling any input.
func (h *HeartbeatMachine) Tick(now Instant) {
	if now.Sub(h.nextTick) >= maxTickDelay {
		h.resumedAt = now
	}
	h.nextTick = later(h.nextTick, now)
}

// TickDue returns the earlier of the scheduled tick time and now.
func (h *HeartbeatMachine) TickDue(now Instant) Instant {
	if h.nextTick.Mono < now.Mono {
		return h.nextTick
	}
	return now
}

const (
	// MeasureInterval is the tick interval of a process that only measures gaps.
	MeasureInterval = 500 * time.Millisecond
	// activeTickInterval applies after a lease request, so that the process detects its own suspension quickly.
	activeTickInterval = 250 * time.Millisecond
	// activeTimeout is how long activeTickInterval applies.
	activeTimeout = 10 * time.Second
)

// ScheduleTick returns how long the process may sleep if no input arrives. measuring is set if it measures gaps continuously, as
// on a data node.
func (h *HeartbeatMachine) ScheduleTick(measuring bool, now Instant) time.Duration {
	delay := time.Minute
	if measuring {
		delay = MeasureInterval
	}
	if now.Sub(h.lastLeaseRequest) < activeTimeout {
		delay = min(delay, activeTickInterval)
	}
	if peers, _ := h.RenewTargets(now); len(peers) > 0 {
		delay = HeartbeatInterval
	}
	if h.mayRevoke() && h.RevokedRev() == 0 {
		untilRevocation := revokeDelay(h.cfg.TTL) - h.silentFor(h.cfg.Owner, now)
		delay = min(delay, max(untilRevocation, revokeTickInterval))
	}
	h.nextTick = now.Add(delay)
	return delay
}

// revokeTickInterval is the tick interval during a revocation.
const revokeTickInterval = 10 * time.Millisecond

// mayRevoke reports whether this member is a candidate that revokes the heartbeat lease of another owner if that owner falls silent.
func (h *HeartbeatMachine) mayRevoke() bool {
	return h.cfg.Revoke && h.cfg.Owner != h.self && len(h.cfg.Peers) > 0
}

// RecordRequest records a request from a member as a sign of life.
func (h *HeartbeatMachine) RecordRequest(name string, now Instant) { h.lastRequest[name] = now }

// Grant handles the owner's request for a heartbeat lease of d at revision rev, and reports whether it is granted.
func (h *HeartbeatMachine) Grant(owner string, rev int64, d time.Duration, now Instant) bool {
	h.RecordRequest(owner, now)
	h.lastLeaseRequest = now
	isValidTTL := d > 0 && d <= MaxHeartbeatTTL
	isRevoked := rev <= h.maxRevokedRev && h.disabled.enabled(guardRevoked)
	if !h.ready || !isValidTTL || isRevoked {
		return false
	}
	h.grantsExpireAt = later(h.grantsExpireAt, now.Add(d+Margin(d)))
	return true
}

// revokeDelay returns how long an owner must be silent before a lease with TTL d is revoked. It spans several lost requests.
func revokeDelay(d time.Duration) time.Duration { return d * 6 / 10 }

// silentFor returns how long this process has been running without a request from the owner.
func (h *HeartbeatMachine) silentFor(owner string, now Instant) time.Duration {
	return now.Sub(later(later(h.lastRequest[owner], h.resumedAt), h.startedAt))
}

// Revoke permanently stops grants for revision rev. left is the time until this member's earlier grants expire. It refuses if the
// owner was heard recently or this process has just started.
func (h *HeartbeatMachine) Revoke(owner string, rev int64, d time.Duration, now Instant) (left time.Duration, ok bool) {
	if !h.ready || h.silentFor(owner, now) < revokeDelay(d) {
		return 0, false
	}
	h.maxRevokedRev = max(h.maxRevokedRev, rev)
	if !h.disabled.enabled(guardGrantExpiry) {
		return 0, true
	}
	return max(h.grantsExpireAt.Sub(now), 0), true
}

// RenewTargets returns, on the owner, the peers to ask for a heartbeat lease now.
func (h *HeartbeatMachine) RenewTargets(now Instant) (peers []string, cfg HeartbeatConfig) {
	cfg = h.cfg
	if cfg.Owner != h.self || now.Mono >= cfg.Until.Mono {
		return nil, cfg
	}
	return cfg.Peers, cfg
}

// HandleGrant returns the kernel deadline that a peer's grant allows, given when the request was sent. ok is false if the grant
// does not extend the lease.
func (h *HeartbeatMachine) HandleGrant(peer string, sent Instant, d time.Duration, now Instant) (until Instant, ok bool) {
	if !h.disabled.enabled(guardRequestTime) {
		sent = now
	}
	until = sent.Add(d)
	isOwnPeer := h.cfg.Owner == h.self && slices.Contains(h.cfg.Peers, peer)
	extendsLease := until.Mono > max(h.until.Mono, now.Mono)
	if !isOwnPeer || !extendsLease {
		return h.until, false
	}
	return until, true
}

// SetExpiry records the deadline that the kernel has accepted.
func (h *HeartbeatMachine) SetExpiry(until Instant) { h.until = until }

// Expiry returns the last deadline that the kernel accepted.
func (h *HeartbeatMachine) Expiry() Instant { return h.until }

// RecordReply records a reply of any kind from a peer.
func (h *HeartbeatMachine) RecordReply(peer string, now Instant) {
	if now.Sub(h.lastReply[peer]) > responsiveWindow {
		h.firstReply[peer] = now
	}
	h.lastReply[peer] = now
}

const (
	// responsiveWindow is both how long a member must have been replying to be listed in a record, and the longest gap allowed.
	responsiveWindow = 2500 * time.Millisecond
	// maxPeers limits the peers in a record. Revocation needs all of them; a grant needs only one.
	maxPeers = 3
)

// ResponsivePeers returns the members that a record may list.
func (h *HeartbeatMachine) ResponsivePeers(now Instant) []string {
	var peers []string
	for _, name := range slices.Sorted(maps.Keys(h.lastReply)) {
		repliedRecently := now.Sub(h.lastReply[name]) < responsiveWindow
		repliedLongEnough := h.lastReply[name].Sub(h.firstReply[name]) >= responsiveWindow
		if repliedRecently && repliedLongEnough && len(peers) < maxPeers {
			peers = append(peers, name)
		}
	}
	return peers
}

// Status returns the state to report to the daemon.
func (h *HeartbeatMachine) Status(now Instant) HeartbeatStatus {
	return HeartbeatStatus{ConfigAt: h.cfg.At, Ready: h.ready, Until: h.until,
		Responsive: h.ResponsivePeers(now), RevokedRev: h.RevokedRev()}
}

// RevokeTargets returns, on a candidate, the peers to ask now to revoke the current revision. It handles the local revocation directly.
func (h *HeartbeatMachine) RevokeTargets(now Instant) (peers []string, cfg HeartbeatConfig) {
	cfg = h.cfg
	if !h.mayRevoke() || h.silentFor(cfg.Owner, now) < revokeDelay(cfg.TTL) {
		return nil, cfg
	}
	for _, name := range cfg.Peers {
		if h.revokedBy[name] || now.Mono < h.retryAt[name].Mono {
			continue
		}
		if name != h.self {
			h.retryAt[name] = now.Add(revokeRetryDelay)
			peers = append(peers, name)
		} else if left, ok := h.Revoke(cfg.Owner, cfg.Rev, cfg.TTL, now); ok {
			h.HandleRevoked(name, cfg.Rev, left, now)
		}
	}
	return peers, cfg
}

const revokeRetryDelay = 50 * time.Millisecond

// HandleRevoked records that peer has revoked rev and that its grants expire after left.
func (h *HeartbeatMachine) HandleRevoked(peer string, rev int64, left time.Duration, now Instant) {
	switch {
	case rev != h.cfg.Rev: // a late reply about an earlier revision
	case left > 0: // ask again then: only the peer's own clock proves that its grants have expired
		h.retryAt[peer] = now.Add(left)
	default:
		h.revokedBy[peer] = true
	}
}

// RevokedRev returns the current revision if all listed peers have revoked it, or 0.
func (h *HeartbeatMachine) RevokedRev() int64 {
	if len(h.cfg.Peers) == 0 || h.cfg.Owner == h.self {
		return 0
	}
	revokers := slices.Collect(maps.Keys(h.revokedBy))
	if !h.disabled.enabled(guardAllPeers) && len(revokers) > 0 {
		return h.cfg.Rev
	}
	for _, name := range h.cfg.Peers {
		if !h.revokedBy[name] {
			return 0
		}
	}
	return h.cfg.Rev
}
