package gate

import (
	"fmt"
	"math"
	"time"
)

// Mode is the kind of access to the local PostgreSQL that the kernel allows.
type Mode string

// The gate modes.
const (
	// ModeUnchanged leaves the kernel as it is, for example until a new daemon has read etcd.
	ModeUnchanged Mode = "keep"
	// ModeClosed blocks all clients.
	ModeClosed Mode = "nobody"
	// ModeOwner lets clients write.
	ModeOwner Mode = "owner"
	// ModeReplica lets clients read from a PostgreSQL that is verified to be in recovery.
	ModeReplica Mode = "replica"
)

// DesiredState is the state that the gate should have in the kernel.
type DesiredState struct {
	Mode  Mode
	Until Instant // when the kernel closes an open gate
	// Reject sends TCP resets instead of dropping packets. It is set when another node is known to be the owner, so no local
	// session can resume.
	Reject bool
	// RequireHeartbeat makes ModeOwner depend on a heartbeat lease too; see HeartbeatMachine.
	RequireHeartbeat bool
	Reason           string

	decidedAt Instant
}

// Machine is the state machine of one node's gate. It does no I/O: a driver, either Gate or the simulation, feeds it events and
// executes its decisions. It is not safe for concurrent use.
//
// The driver repeats these steps:
//
//  1. Report PostgreSQL's state with SetLocal.
//  2. Apply the result of Desired between BeginApply and ConfirmApply.
//  3. Send the result of NextOp and pass the response to HandleResult.
//
// HandleWatchEvent may save a read. The other methods may be called while a transaction is in flight.
type Machine struct {
	self     string
	timers   Timers
	disabled guards

	view    View    // etcd as last read
	hasView bool    // etcd has been read at least once
	seenAt  Instant // when the record was first seen at its present revision

	quorum        bool    // the last transaction succeeded
	quorumSince   Instant // since when transactions have succeeded without interruption
	lastRead      Instant // send time of the last successful transaction
	lastUpdate    Instant // lastRead, or a later renewal from the watch
	readRequested bool    // see [Gate.RequestRead]

	local            LocalState
	processChangedAt Instant // when local.Process last changed
	walChangedAt     Instant // when local.WAL last changed

	// Owner state.
	leaseExpiry  Instant       // until when the gate may be open; zero if only another commit can open it
	renewSentAt  Instant       // when the last renewal was sent; zero makes the next one due at once
	extension    time.Duration // a longer promise that has yet to be committed, or 0; see Extend
	ownedAt      Instant       // when this ownership began, or its promotion last made progress
	wasPrimary   bool          // PostgreSQL was seen writable during this ownership
	wasOwner     bool          // this daemon owned an earlier record
	abandonedAt  Instant       // when a local promotion failed
	outstanding  Instant       // the kernel may pass clients until then
	kernelClosed bool          // the kernel has confirmed that the gate is closed
	admittedAt   Instant       // set while an admitted promotion may be pending

	replicaUntil Instant // see ExtendReplica

	heartbeat heartbeatLease

	// minPendingPromise is the shortest promise sent since this node's last known commit, or 0. Any of these renewals may have
	// committed or may still commit.
	minPendingPromise time.Duration

	oathUntil      Instant // end of this node's oath, its agreement not to take over
	peerOathsUntil Instant // end of all other members' oaths to this owner

	fenceReason    string // see Fence
	distrustReason string // see Distrust
	deferReason    string // see DeferOwnership

	remote     bool          // see SetRemote
	superseded bool          // see SetSuperseded
	sealFor    time.Duration // see Seal
}

// NewMachine returns the state machine of the node self. openUntil is the deadline that an earlier daemon left in the kernel,
// plus a [Margin] for the kernel's clock, or zero if the gate is closed.
func NewMachine(self string, t Timers, openUntil Instant) *Machine {
	return &Machine{self: self, timers: t, outstanding: openUntil}
}

// SetTimers changes the timers. Earlier promises remain valid.
func (m *Machine) SetTimers(t Timers) { m.timers = t }

// SetLocal records the state of the local PostgreSQL and Patroni.
func (m *Machine) SetLocal(l LocalState) {
	if l.Process != m.local.Process {
		m.processChangedAt = l.At
	}
	if l.WAL != m.local.WAL {
		m.walChangedAt = l.At
	}
	if m.isOwner() {
		m.trackPromotion(l)
	}
	// An admission ends when the promotion is observed or PostgreSQL has exited. It outlives the Patroni process that requested it.
	if l.At.Mono > m.admittedAt.Mono && (l.Process == Primary || l.Process == Gone) {
		m.admittedAt = Instant{}
	}
	m.local = l
}

// trackPromotion updates wasPrimary and ownedAt on the owner, given the next local state. Setting ownedAt gives the promotion its
// full time again.
func (m *Machine) trackPromotion(l LocalState) {
	if l.Process == Primary {
		m.wasPrimary = true
	}
	if l.Process != Recovery {
		return
	}
	wasRestarted := m.local.Process == Gone || m.local.Process == Starting
	// Before it accepts writes, PostgreSQL replays the received WAL and deletes its recycled segments.
	madeProgress := l.Replayed > m.local.Replayed || l.PromotionAdvanced
	// This node has released the gate after a stuck promotion, and no other node has taken it.
	shouldRetry := m.view.Record.State == Closed && l.At.Sub(m.ownedAt) >= 6*m.timers.RemedyDelay
	switch {
	case m.wasPrimary || wasRestarted: // PostgreSQL is a replica again, and needs another promotion
		m.wasPrimary, m.ownedAt = false, l.At
	case madeProgress || shouldRetry:
		m.ownedAt = l.At
	}
}

// isOwner reports whether the last view names this node as the owner.
func (m *Machine) isOwner() bool {
	return m.hasView && m.view.Record != nil && m.view.Record.Owner == m.self
}

// observe returns the input of the decision functions.
func (m *Machine) observe(now Instant) observation {
	since := func(t Instant) time.Duration { return max(now.Sub(t), 0) }
	o := observation{
		self: m.self, now: now, view: m.view, timers: m.timers, local: m.local, localAge: now.Sub(m.local.At),
		recordAge: since(m.seenAt), sinceRenewal: since(m.renewSentAt), kernelClosed: m.kernelClosed,
		oath: max(m.oathUntil.Sub(now), 0), admitted: m.admittedAt != (Instant{}) && m.disabled.enabled(guardPendingPromotion),
		distrustReason: m.distrustReason, deferReason: m.deferReason, remote: m.remote,
		revoked: m.heartbeat.status.RevokedRev != 0 && m.heartbeat.status.RevokedRev == m.view.RecordRev,
	}
	if !m.disabled.enabled(guardOath) {
		o.oath = 0
	}
	if m.hasLiveQuorum(now) {
		o.quorumFor = since(m.quorumSince)
	}
	if m.abandonedAt != (Instant{}) {
		o.cooldown = max(m.promotionCooldown()-since(m.abandonedAt), 0)
	}
	if m.local.Process == Hung && m.quorum { // no takeover is possible without a quorum
		o.hungFor = since(m.processChangedAt)
	}
	if m.isOwner() {
		if !m.wasPrimary {
			o.promotingFor = since(m.ownedAt)
		} else if m.local.Process == Starting && m.quorum {
			o.recoveringFor = since(m.processChangedAt)
		}
		mustMarkOpen := m.view.Record.State != Open && m.local.Process == Primary
		o.renewNow = m.IsExtending() || m.needsFallback(now) || mustMarkOpen
	}
	return o
}

// Desired returns the state that the kernel should have now.
func (m *Machine) Desired(now Instant) DesiredState {
	w := m.desired(now)
	w.decidedAt = now
	return w
}

func (m *Machine) desired(now Instant) DesiredState {
	if m.fenceReason != "" {
		return DesiredState{Mode: ModeClosed, Reject: true, Reason: m.fenceReason}
	}
	isReplica := m.local.Process == Recovery
	if m.superseded && (!isReplica || m.isOwner()) {
		return DesiredState{Mode: ModeClosed, Reject: true, Reason: reasonSuperseded}
	}
	if !m.hasView {
		return DesiredState{Mode: ModeUnchanged, Reason: "etcd has not been read yet"}
	}
	o := m.observe(now)
	isDistrustedReplica := m.distrustReason != "" && isReplica // it serves readers even if its diverged etcd calls it the owner
	if m.isOwner() && !isDistrustedReplica {
		return m.desiredAsOwner(o)
	}
	if o.admitted {
		return DesiredState{Mode: ModeClosed, Reason: "PostgreSQL may still complete a promotion that was approved earlier"}
	}
	if isReplica {
		// A verified replica remains a replica until Patroni's pre_promote hook requests admission.
		if until := later(m.local.At.Add(m.timers.Promise), m.replicaUntil); until.Mono > now.Mono {
			return DesiredState{Mode: ModeReplica, Until: until, Reason: "PostgreSQL is in recovery"}
		}
	}
	w := DesiredState{Mode: ModeClosed, Reason: "this node does not hold the write lease"}
	w.Reject = m.view.Record != nil && m.wasOwner && !isReplica // the sessions of a replaced primary cannot resume
	return w
}

func (m *Machine) desiredAsOwner(o observation) DesiredState {
	if reason := releaseReason(o); reason != "" {
		return DesiredState{Mode: ModeClosed, Reason: reason}
	}
	isRestarting := m.local.Process == Gone && m.local.Restarting
	switch {
	case m.local.Process == Recovery || isRestarting:
		return DesiredState{Mode: ModeClosed, Reason: "PostgreSQL does not accept writes yet"}
	case m.leaseExpiry.Mono <= o.now.Mono:
		// The kernel closes the gate by itself within the promise.
		return DesiredState{Mode: ModeUnchanged, Reason: "the write lease was not renewed in time"}
	case m.view.Record.State != Open:
		return DesiredState{Mode: ModeClosed, Reason: "the lease record is not marked open yet"}
	case m.local.Process == Primary || m.wasPrimary:
		return DesiredState{Mode: ModeOwner, Until: m.leaseExpiry, RequireHeartbeat: m.requiresHeartbeat(o.now), Reason: "owner"}
	}
	return DesiredState{Mode: ModeUnchanged, Reason: "PostgreSQL is " + string(m.local.Process)}
}

// ConfirmApply records that w is in effect. Call it only after the kernel has confirmed w.
func (m *Machine) ConfirmApply(w DesiredState) {
	m.kernelClosed = w.Mode == ModeClosed
	if m.kernelClosed {
		m.outstanding = Instant{}
	}
	m.heartbeat.enforced = w.Mode != ModeOwner || w.RequireHeartbeat // no writer passes without a heartbeat lease
}

// BeginApply must be called before w is applied. From then on the kernel may pass clients, whether or not it confirms.
func (m *Machine) BeginApply(w DesiredState) {
	m.kernelClosed, m.heartbeat.enforced = false, false
	if w.Mode == ModeOwner || w.Mode == ModeReplica {
		// The kernel's timers may run slower than the raw monotonic clock.
		m.outstanding = later(m.outstanding, w.Until.Add(Margin(w.Until.Sub(w.decidedAt))))
	}
}

// Admit reports whether the local PostgreSQL may be promoted now, and records the admission. Patroni asks before every promotion,
// however it was initiated.
func (m *Machine) Admit(now Instant) (bool, string) {
	switch {
	case m.fenceReason != "":
		return false, m.fenceReason
	case m.superseded:
		return false, reasonSuperseded
	case !m.hasView:
		return false, "etcd has not been read yet"
	case !m.isOwner():
		_, reason := decideClaim(m.observe(now), m.disabled)
		return false, reason
	case m.leaseExpiry.Mono <= now.Mono:
		return false, "the write lease was not renewed in time"
	case releaseReason(m.observe(now)) != "":
		return false, releaseReason(m.observe(now))
	case !m.kernelClosed && !m.wasPrimary && m.disabled.enabled(guardCloseFirst):
		return false, "the replica's fencing gate is not closed yet"
	}
	if refusal := m.CheckWAL(now).Refusal; refusal != "" {
		return false, refusal
	}
	m.admittedAt = now
	return true, "this node holds the write lease"
}

// RestoreAdmission records that an earlier daemon admitted a promotion of the running PostgreSQL that has not been observed yet.
func (m *Machine) RestoreAdmission(now Instant) { m.admittedAt = now }

// NextOp returns the transaction to send, or an Op of Kind None. now must be read immediately before the call.
func (m *Machine) NextOp(now Instant) (Op, string) {
	op, reason := m.nextOp(now)
	if op.Kind != None {
		op.At = now
		m.heartbeat.advertised = m.heartbeat.advertised || op.Put.HeartbeatMS > 0
		switch op.Kind {
		case Read:
			m.readRequested = false
		case Renew:
			m.renewSentAt = now
			if p := op.Put.Promise(); m.minPendingPromise == 0 || p < m.minPendingPromise {
				m.minPendingPromise = p
			}
		case Release:
			// From here on the record may say Closed, even if no response arrives. Only another commit can reopen the gate.
			m.leaseExpiry = Instant{}
		}
	}
	return op, reason
}

// NextDue returns when the next transaction is due if nothing changes, given when the last was sent. In steady state the owner
// sends only renewals, and other nodes read only when a renewal is late, because they watch the record; see
// [Machine.HandleWatchEvent].
func (m *Machine) NextDue(sent Instant) Instant {
	if m.distrustReason != "" && m.fenceReason == "" { // no read can lift the distrust, so reads may be rare
		return sent.Add(m.timers.RenewInterval)
	}
	next, r := sent.Add(m.timers.PollInterval), m.view.Record
	isOpen := r != nil && r.State == Open
	isSteady := isOpen && m.quorum && m.fenceReason == "" && !m.IsExtending() // otherwise this node polls
	switch {
	case isSteady && m.isOwner() && m.local.Process == Primary:
		next = later(next, m.renewSentAt.Add(m.timers.RenewInterval))
		if lease := m.heartbeat; lease.advertised { // leave time to commit a record without peers before the heartbeat lease expires
			if end := later(sent.Add(m.timers.PollInterval/10), lease.status.Until.Add(-lease.ttl/2)); end.Mono < next.Mono {
				return end
			}
		}
		return next
	case isSteady && !m.isOwner() && m.local.Process == Recovery:
		next = later(next, m.seenAt.Add(m.timers.RenewInterval+m.timers.PollInterval))
	}
	if r != nil && !m.isOwner() { // a candidate acts at expiry, not at the next poll
		end := m.seenAt.Add(r.Promise() + Margin(r.Promise()))
		if sent.Mono < end.Mono && end.Mono < next.Mono {
			return end
		}
	}
	return next
}

func (m *Machine) nextOp(now Instant) (Op, string) {
	read := Op{Kind: Read}
	if m.fenceReason != "" {
		return read, m.fenceReason
	}
	if m.superseded {
		return read, reasonSuperseded
	}
	if !m.hasView || (!m.quorum && !m.isOwner()) {
		return read, "etcd does not answer"
	}
	o := m.observe(now)
	if m.isOwner() {
		kind, reason := decideOwner(o)
		keepsSeal := m.sealFor != 0 && m.disabled.enabled(guardKeepSeal) // a release would allow a failover during a site move
		switch {
		case kind == Renew:
			return m.buildWrite(Renew, now, m.renewalState()), reason
		case kind == Release && !keepsSeal:
			return m.buildWrite(Release, now, Closed), reason
		}
		if ok, why := decideTakeover(o, m.disabled); ok { // see isReturnOfLastPrimary
			return m.buildWrite(Takeover, now, Promoting), why
		}
		if reason != "" || m.readRequested || now.Sub(m.lastUpdate) >= m.timers.RenewInterval {
			return read, reason
		}
		return Op{}, ""
	}
	if ok, reason := decideCreate(o); ok {
		return m.buildWrite(Create, now, Promoting), reason
	}
	ok, reason := decideClaim(o, m.disabled)
	kind := Claim
	if !ok && m.view.Leader != m.self {
		ok, reason = decideTakeover(o, m.disabled)
		kind = Takeover
	}
	if !ok {
		return read, reason
	}
	return m.buildWrite(kind, now, Promoting), reason
}

// renewalState returns the state that the next renewal publishes.
func (m *Machine) renewalState() State {
	switch {
	case m.local.Process == Primary || (m.wasPrimary && m.local.Process != Recovery):
		return Open
	case m.view.Record.State == Closed:
		return Promoting // a renewal allows the gate to reopen
	}
	return m.view.Record.State
}

// buildWrite returns the transaction that writes a new record.
func (m *Machine) buildWrite(kind Kind, now Instant, state State) Op {
	op := Op{Kind: kind}
	v := m.view
	if m.disabled.enabled(guardRecord) {
		op.Record = &v.RecordRev
	}
	// A release compares the leader key only if the local etcd member has diverged. That member may number revisions differently, so
	// the revision alone does not prove that this node owns the record.
	comparesLeader := kind != Release || m.distrustReason != ""
	if comparesLeader && m.disabled.enabled(guardLeader) {
		op.Leader = &v.Leader
	}
	var old Record
	if v.Record != nil {
		old = *v.Record
	}
	op.Put = Record{Owner: m.self, Epoch: old.Epoch, Seq: old.Seq + 1, State: state, LastOpened: old.LastOpened, Acked: old.Acked}
	if state == Open {
		op.Put.LastOpened, op.Put.Acked = m.self, nextWatermark(v, m.local)
	}
	promise := m.timers.Promise
	switch kind {
	case Renew:
		promise = max(promise, m.extension, m.sealFor)
		// The kernel gets this duration, not the longer promise computed below. Otherwise each would extend the other forever.
		op.openFor = promise
		// The kernel may still hold an earlier, longer promise, and the next update may not reach it.
		if m.disabled.enabled(guardOutstanding) {
			promise = max(promise, m.outstanding.Sub(now))
		}
		if m.sealFor > 0 && m.disabled.enabled(guardSeal) {
			promise = SealedPromise
		}
	case Takeover, Claim, Create:
		if !m.isOwner() {
			op.Put.Epoch++
		}
		if kind == Takeover {
			if old.LastOpened == m.self { // the last primary returns
				op.SkipTimelines = max(m.local.WAL.Timeline, old.Acked.Timeline)
			}
			op.TakeLeader = v.Lease
			op.Config = &v.ConfigRev
			if m.disabled.enabled(guardLease) {
				op.Lease = &v.Lease
			}
			if v.Synchronous && m.disabled.enabled(guardSync) {
				op.Sync = &v.Sync.Rev
			}
		}
	}
	op.Put.PromiseMS = int64(math.Ceil(float64(promise) / float64(time.Millisecond)))
	if kind == Renew {
		m.advertisePeers(&op.Put, now)
	}
	return op
}

// HandleResult processes the response to op. now must be read after the response arrived. If err is not nil, op may or may not
// have been applied.
func (m *Machine) HandleResult(op Op, r Result, err error, now Instant) {
	if err != nil {
		m.quorum = false
		return
	}
	if !m.hasLiveQuorum(op.At) {
		m.quorum, m.quorumSince = true, now
	}
	m.lastRead, m.lastUpdate = op.At, op.At
	wroteRecord := r.Committed && op.Kind != Read
	if wroteRecord { // earlier transactions can no longer commit
		m.minPendingPromise = 0
		m.heartbeat.advertised = m.heartbeat.advertised && op.Put.HeartbeatMS > 0
	}
	if !m.hasView || r.View.RecordRev != m.view.RecordRev {
		m.seenAt = now
	}
	wasOwner, wasLeader := m.isOwner(), m.view.Leader == m.self
	m.view, m.hasView = r.View, true
	if !m.isOwner() {
		m.wasOwner = m.wasOwner || wasOwner
		m.leaseExpiry = Instant{}
		return
	}
	if !wasOwner {
		m.ownedAt, m.wasPrimary, m.leaseExpiry = now, m.local.Process == Primary, Instant{}
	} else if !wasLeader && m.view.Leader == m.self && !m.wasPrimary {
		m.ownedAt = now // Patroni has regained the leader key and gets another attempt at the promotion
	}
	if wroteRecord && op.Kind != Release && !m.superseded {
		from := op.At
		if !m.disabled.enabled(guardSendTime) {
			from = now
		}
		m.leaseExpiry = from.Add(op.Put.Promise())
		if op.openFor > 0 {
			m.leaseExpiry = from.Add(op.openFor)
		}
		if op.Kind == Renew && op.Put.Promise() >= m.extension {
			m.extension = 0
		}
	}
	if op.Kind == Renew && !r.Committed {
		// Most likely an earlier renewal committed although its response was lost. Retry immediately, before other nodes consider
		// this node failed.
		m.renewSentAt = Instant{}
	}
	if m.view.Record.State == Closed {
		m.leaseExpiry = Instant{}
	}
}

// maxReadInterval is how often a non-owner reads etcd even though its watch delivers every renewal.
const maxReadInterval = 5 * time.Second

// HandleWatchEvent processes a record from a watch and reports whether it replaces a read, which costs a round of messages among
// all etcd members. Only a timely, plain renewal by the last read owner does. now must be read after the event arrived. Events
// may be late, duplicated or reordered, but never precede their commit.
func (m *Machine) HandleWatchEvent(r Record, rev int64, now Instant) bool {
	hasRecentRead := m.hasLiveQuorum(now) && now.Sub(m.lastRead) < maxReadInterval
	watchesOtherOwner := m.view.Record != nil && !m.isOwner()
	if !hasRecentRead || !watchesOtherOwner || m.distrustReason != "" {
		return false
	}
	renewed := *m.view.Record
	renewed.Seq, renewed.Acked = r.Seq, r.Acked // a renewal changes nothing else
	isPlainRenewal := r == renewed && r.State == Open && rev > m.view.RecordRev
	// The heartbeat lease relies only on reads, and a new heartbeat process needs one to become ready.
	heartbeatNeedsRead := r.HeartbeatMS > 0 || !m.heartbeat.status.Ready
	if !isPlainRenewal || heartbeatNeedsRead {
		return false
	}
	m.view.Record, m.view.RecordRev = &r, rev
	m.seenAt, m.lastUpdate = now, now
	return true
}

// hasLiveQuorum reports whether the last transaction succeeded, and this node has not been suspended since.
func (m *Machine) hasLiveQuorum(now Instant) bool { return m.quorum && !m.wasSuspended(now) }

// wasSuspended reports whether the gap since the last update shows that this node was suspended, and so was not watching the record.
func (m *Machine) wasSuspended(at Instant) bool {
	return at.Sub(m.lastUpdate) > m.timers.TxnTimeout+2*m.timers.RenewInterval
}

// Extend requests a single promise of d for a planned restart. IsExtending returns false once it is committed.
func (m *Machine) Extend(d time.Duration) { m.extension, m.heartbeat.exiting = d, true }

// ExtendReplica is Extend for a replica: the last probe that showed recovery stays valid for d. Other nodes need not know,
// because no promotion is admitted before the gate is closed.
func (m *Machine) ExtendReplica(d time.Duration) {
	if m.local.Process == Recovery {
		m.replicaUntil = m.local.At.Add(d)
	}
}

// CancelExtend undoes [Machine.Extend] if the daemon does not restart after all. During a site move, the effect of
// [Machine.Seal] remains, which keeps the heartbeat lease off: peers could revoke a sealed record that listed them.
func (m *Machine) CancelExtend() { m.Seal(m.sealFor) }

// IsExtending reports whether the extended promise has yet to be committed.
func (m *Machine) IsExtending() bool { return m.extension > 0 }

// NeedsOaths reports whether, and for how long, the owner should ask the other members not to take over. It should when renewals
// fail while its gate is still open.
func (m *Machine) NeedsOaths(now Instant) (time.Duration, bool) {
	// An owner that knows it has lost the lease never holds its gate open.
	isTrustedOwner := m.isOwner() && m.fenceReason == "" && m.distrustReason == ""
	isGateOpen := m.wasPrimary && m.leaseExpiry.Mono > now.Mono && stateOf(m.view) == Open
	if !isTrustedOwner || !isGateOpen || m.quorum {
		return 0, false
	}
	// Never exceed the promise in the record, including a record whose response was lost: a restarted member forgets its oath and
	// waits only for that promise.
	d := min(m.timers.Promise, m.view.Record.Promise())
	if m.minPendingPromise > 0 {
		d = min(d, m.minPendingPromise)
	}
	return d, true
}

// stuckOwnerTimeout is how long a member with a quorum keeps granting oaths to an owner without one. After that the owner's etcd
// is considered stuck, and waiting does not help.
const stuckOwnerTimeout = 30 * time.Second

// maxOath is the longest oath that a member grants.
const maxOath = time.Minute

// GrantOath handles the owner's request for an oath: an agreement that this node will not become the owner for d. An error is a refusal.
//
// A transaction from this node that is in flight, or whose response was lost, does not matter. It was sent when the owner's gate
// was certainly closed. That gate reopens only with a newer commit, which makes the transaction fail; until then oaths have no
// effect (see RecordOaths).
func (m *Machine) GrantOath(owner string, epoch uint64, d time.Duration, now Instant) error {
	r := m.view.Record
	knowsOtherOwnership := m.hasView && r != nil && (r.Owner != owner || r.Epoch != epoch)
	quorumWithoutRenewal := min(now.Sub(m.quorumSince), now.Sub(m.seenAt))
	switch {
	case m.distrustReason != "" && d <= maxOath:
		// Agree: this node will not take over, and has no trusted data on which to refuse.
	case knowsOtherOwnership:
		return fmt.Errorf("%s has held the write lease since epoch %d", r.Owner, r.Epoch)
	case m.hasLiveQuorum(now) && quorumWithoutRenewal >= stuckOwnerTimeout:
		return fmt.Errorf("this node has a quorum, and %s has not renewed its write lease for %s",
			owner, now.Sub(m.seenAt).Round(time.Second))
	case d > maxOath:
		return fmt.Errorf("%s is longer than any write lease", d)
	}
	m.oathUntil = later(m.oathUntil, now.Add(d+Margin(d)))
	return nil
}

// RecordOaths extends the lease after all other members have granted an oath of d. sent is when the oaths were requested.
func (m *Machine) RecordOaths(sent Instant, d time.Duration, now Instant) {
	// Oaths keep an open gate open; they never reopen a closed gate.
	if m.isOwner() && m.leaseExpiry.Mono > now.Mono {
		m.peerOathsUntil = sent.Add(d)
		m.leaseExpiry = later(m.leaseExpiry, m.peerOathsUntil)
	}
}

// HasOaths reports whether the oaths of all other members are holding the gate open.
func (m *Machine) HasOaths(now Instant) bool {
	return m.isOwner() && !m.quorum && min(m.peerOathsUntil.Mono, m.leaseExpiry.Mono) > now.Mono
}

// Fence closes the gate until Fence(""), regardless of etcd. It takes effect at the next call of Desired,
// and stops all writes to etcd.
func (m *Machine) Fence(reason string) { m.fenceReason = reason }

// Distrust marks the local etcd member as diverged from the others. Until Distrust(""), the node neither becomes nor remains the
// owner. A replica keeps serving readers, because PostgreSQL itself confirms that role.
func (m *Machine) Distrust(reason string) {
	if isDistrusted, wasDistrusted := reason != "", m.distrustReason != ""; isDistrusted != wasDistrusted {
		m.leaseExpiry = Instant{} // only a later commit reopens the gate
	}
	m.distrustReason = reason
}

// DeferOwnership prevents this node from becoming the owner while its etcd member is unverified; "" lifts the restriction. A
// current owner is not affected.
func (m *Machine) DeferOwnership(reason string) { m.deferReason = reason }

// AbandonPromotion starts a cooldown during which this node leaves promotions to other nodes.
func (m *Machine) AbandonPromotion(now Instant) {
	if m.abandonedAt == (Instant{}) || now.Sub(m.abandonedAt) >= m.promotionCooldown() {
		m.abandonedAt = now
	}
}

// promotionCooldown is how long a node does not take over after it has abandoned a promotion.
func (m *Machine) promotionCooldown() time.Duration { return 10 * m.timers.RemedyDelay }

func later(a, b Instant) Instant {
	if a.Mono > b.Mono {
		return a
	}
	return b
}
