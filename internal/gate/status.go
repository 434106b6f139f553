package gate

import "time"

// Status is the daemon's view of the gate. The actual kernel state must be read from the kernel.
type Status struct {
	Owner string `json:"owner"` // "" = none yet
	Epoch uint64 `json:"epoch"`
	State State  `json:"state"`
	// Last is [Record.LastOpened].
	Last string `json:"last,omitempty"`
	// Acked is the WAL position up to which commits may have been acknowledged. Behind says that this node's
	// WAL ends earlier; while a primary serves, that is ordinary replication lag.
	Acked  Position `json:"acked,omitzero"`
	Behind bool     `json:"behind,omitempty"`
	// WAL is the end of this node's WAL, as far as PostgreSQL has read it. WALGrows is set if it has changed recently.
	WAL      Position `json:"wal,omitzero"`
	WALGrows bool     `json:"wal_grows,omitempty"`
	// Promise is the owner's current write lease duration.
	Promise time.Duration `json:"promise"`
	// Leader is Patroni's leader key in the same view.
	Leader string `json:"leader"`
	// Self is true on the owner.
	Self bool `json:"self"`
	// Passes is the last mode requested from the kernel. Why is the reason for the current desired state.
	Passes Mode   `json:"passes"`
	Why    string `json:"why,omitempty"`
	// Held is the time left on the owner's write lease.
	Held time.Duration `json:"held,omitempty"`
	// Contact is the time left on the heartbeat lease, or 0 if it is inactive. Alone is the reason why it is inactive although
	// the profile enables it.
	Contact time.Duration `json:"contact,omitempty"`
	Alone   string        `json:"alone,omitempty"`
	// Beat is the latency of the last lease renewal, on the owner.
	Beat time.Duration `json:"beat,omitempty"`
	// Silent is the time since this node last saw the record change.
	Silent time.Duration `json:"silent"`
	// Quorum reports whether the last transaction succeeded. If not, Lost is the time since the last success.
	Quorum bool          `json:"quorum"`
	Lost   time.Duration `json:"lost,omitempty"`
	// Agreed is set on an owner without a quorum if all other members have agreed not to take over. KeptOff is set on a member
	// that has agreed.
	Agreed  bool `json:"agreed,omitempty"`
	KeptOff bool `json:"kept_off,omitempty"`
	// Fenced counts how often this node's write lease has expired and closed the gate since the daemon started.
	Fenced uint64 `json:"fenced,omitempty"`
	// Waits is the reason why this node is waiting or not taking over.
	Waits string `json:"waits,omitempty"`
	// Error is set if the last kernel update failed.
	Error string `json:"error,omitempty"`
}

// walSettleTime is how long a replica's position must stand still to count as the end of its WAL. After a start, PostgreSQL reports
// only what it has replayed.
const walSettleTime = 2 * time.Second

// Status returns the current status.
func (g *Gate) Status() Status {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.status(g.cfg.Clock.Now())
}

func (g *Gate) status(now Instant) Status {
	v := g.m.view
	s := Status{
		Owner: ownerOf(v), State: stateOf(v), Leader: v.Leader, Self: g.m.isOwner(), Passes: g.applied.Mode, Why: g.m.Desired(now).Reason,
		Silent: max(now.Sub(g.m.seenAt), 0), Quorum: g.m.quorum, Waits: g.waitReason, Fenced: g.expirations,
	}
	s.Agreed, s.KeptOff = g.m.HasOaths(now), g.m.oathUntil.Mono > now.Mono
	s.Acked, s.Behind = v.Watermark(), g.m.CheckWAL(now).Behind
	s.WAL, s.WALGrows = g.m.local.WAL, g.m.local.At.Sub(g.m.walChangedAt) < walSettleTime
	if !s.Quorum {
		s.Lost = max(now.Sub(g.m.lastUpdate), 0)
	}
	if v.Record != nil {
		s.Epoch, s.Promise, s.Last = v.Record.Epoch, v.Record.Promise(), v.Record.LastOpened
	}
	if s.Self {
		s.Held, s.Beat = max(g.m.leaseExpiry.Sub(now), 0), g.renewLatency
		s.Contact, s.Alone = g.m.heartbeatRemaining(now)
	}
	if g.kernelErr != nil {
		s.Error = g.kernelErr.Error()
	}
	return s
}

// Changed returns a channel that is closed at the next change of the owner, the record's state or the gate's mode.
func (g *Gate) Changed() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.change
}

// publish notifies waiters and OnChange of a change. g.mu must be held.
func (g *Gate) publish(now Instant) {
	close(g.change)
	g.change = make(chan struct{})
	if g.cfg.OnChange != nil {
		g.cfg.OnChange(g.status(now))
	}
}

// Failover describes a change of owner as seen by the new owner.
type Failover struct {
	At    time.Time `json:"at"` // when the old owner was last seen, by this node's clock
	From  string    `json:"from"`
	To    string    `json:"to"`
	Epoch uint64    `json:"epoch"`
	Kind  Kind      `json:"kind"` // Takeover, or Claim if Patroni initiated it
	// Planned is set for a requested switchover. Read it with [Failover.IsSwitchover].
	Planned bool `json:"planned,omitempty"`
	Loss    Loss `json:"loss,omitempty"`
	// Returned is set if From never served, so that To was the last primary.
	Returned bool `json:"returned,omitempty"`
	// Drill is set if pgha drill caused the failover. The drill adds it to the stored record.
	Drill bool `json:"drill,omitempty"`
	// The durations of the consecutive phases.
	Detect  time.Duration `json:"detect"`  // until a renewal was overdue
	Fence   time.Duration `json:"fence"`   // until the old owner's gate was certainly closed
	Admit   time.Duration `json:"admit"`   // until the ownership was committed
	Promote time.Duration `json:"promote"` // until PostgreSQL took writes
	Route   time.Duration `json:"route"`   // until the gate was open and the others knew
}

// Total returns the time from the old owner's last sign of life until the new gate opened.
func (f Failover) Total() time.Duration { return f.Detect + f.Fence + f.Admit + f.Promote + f.Route }

// failoverTracer times the phases of a change of owner.
type failoverTracer struct {
	self       string
	onComplete func(Failover)
	facts      epochFacts
	// The last owner whose gate was seen open. A recovery of the cluster rewrites the record, which is no sign of life of that owner.
	openOwner string
	openAt    Instant

	f          Failover // the change in progress
	requested  bool     // this node has sent a transaction to become the owner, and does not know yet that it is
	acquired   bool     // this node is the owner, and its gate is not open yet
	lastSeenAt Instant  // the old owner's last sign of life
	sentAt     Instant  // when this node asked to become the owner
	acquiredAt Instant  // when this node learned that it is the owner
	writableAt Instant  // when PostgreSQL accepted writes; zero until then
}

// recordSend records a transaction that would make this node the owner.
func (t *failoverTracer) recordSend(op Op, m *Machine) {
	if changesOwner := (op.Kind == Takeover || op.Kind == Claim) && !m.isOwner(); !changesOwner {
		return
	}
	t.requested = true
	t.f = Failover{From: ownerOf(m.view), To: t.self, Epoch: op.Put.Epoch, Kind: op.Kind}
	t.facts = t.facts.update(t.self, m.view)
	t.f.Loss = decideLoss(t.self, t.facts, m.view, m.local.WAL)
	t.f.Returned = t.facts.commits.Last == t.self
	t.f.Planned = t.facts.planned && stateOf(m.view) == Closed && t.f.Loss != LossForced
	t.lastSeenAt, t.sentAt = m.seenAt, op.At
	if stateOf(m.view) == Promoting && t.f.From == t.openOwner {
		t.lastSeenAt = t.openAt
	}
	t.f.At = time.Unix(0, t.lastSeenAt.Wall)
	if stateOf(m.view) != Closed {
		t.f.Detect = min(m.timers.RenewInterval, op.At.Sub(t.lastSeenAt))
	}
	t.f.Fence = op.At.Sub(t.lastSeenAt) - t.f.Detect
	if stateOf(m.view) == Closed { // released: there was no wait
		t.f.At, t.f.Fence = time.Unix(0, op.At.Wall), 0
		t.lastSeenAt = op.At
	}
}

// recordResponse notes when this node becomes the owner, and reports the failover once the record says that its gate is open.
func (t *failoverTracer) recordResponse(resp response, m *Machine, now Instant) {
	t.facts = t.facts.update(t.self, m.view)
	if stateOf(m.view) == Open {
		t.openOwner, t.openAt = ownerOf(m.view), m.seenAt
	}
	hasPublishedOpen := resp.res.Committed && resp.op.Kind == Renew && resp.op.Put.State == Open
	switch {
	case t.requested && m.isOwner() && m.view.Record.Epoch == t.f.Epoch:
		// Rely on the record, because the response may be lost, for example when etcd loses its leader.
		t.requested, t.acquired = false, true
		t.acquiredAt, t.writableAt = now, Instant{}
		t.f.Admit = now.Sub(t.sentAt)
	case t.acquired && !m.isOwner(): // the ownership has ended before the gate opened
		t.acquired = false
	case t.acquired && hasPublishedOpen && t.writableAt != (Instant{}):
		t.acquired = false
		t.f.Route = now.Sub(t.writableAt)
		if t.onComplete != nil {
			t.onComplete(t.f)
		}
	}
}

// recordLocal notes when the new owner's PostgreSQL first accepts writes.
func (t *failoverTracer) recordLocal(l LocalState, m *Machine) {
	awaitsPromotion := t.acquired && t.writableAt == (Instant{})
	if awaitsPromotion && l.Process == Primary && m.isOwner() {
		t.writableAt = later(l.At, t.acquiredAt)
		t.f.Promote = t.writableAt.Sub(t.acquiredAt)
	}
}
