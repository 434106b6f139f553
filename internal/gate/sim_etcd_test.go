package gate

import (
	"errors"
	"slices"
	"time"
)

var errNoAnswer = errors.New("no answer")

// member is a Patroni member key.
type member struct {
	lease    int64
	timeline int
}

// etcd simulates a linearizable store with revisions, leases and a leader. Each member runs in one host's daemon.
type etcd struct {
	w         *world
	rev       int64
	rec       *Record
	recordRev int64

	leader       string // Patroni's leader key
	leaderLease  int64
	members      [3]member
	sync         Sync
	synchronous  bool
	paused       bool
	configRev    int64
	optime       uint64
	target       string
	strict       bool
	proof        strictProof // in the sync key
	nextTimeline int         // the lowest that a promotion may take

	remote, learner [4]bool // by host index

	nextLease int64
	leases    map[int64]time.Duration // expiry times

	raftLeader    int // host index; -1 = none
	electing      bool
	noQuorumUntil time.Duration
}

// maxApplyDelay is how late an unanswered transaction may be applied.
const maxApplyDelay = 28 * time.Second

// sessionTTL is the TTL of Patroni's etcd lease.
const sessionTTL = 10 * time.Second

func (e *etcd) participates(h *host) bool { return h.store == e && h.up && h.net && h.pgha.running() }

// reachable reports whether transactions from h currently succeed.
func (e *etcd) reachable(h *host) bool {
	e.checkLeader()
	return e.raftLeader >= 0 && e.participates(h)
}

// checkLeader starts an election if etcd has lost its leader.
func (e *etcd) checkLeader() {
	if e.raftLeader >= 0 && e.w.now >= e.noQuorumUntil && e.participates(e.w.hosts[e.raftLeader]) && e.hasQuorum() {
		return
	}
	if e.raftLeader >= 0 {
		e.w.logf(nil, "etcd has no leader")
	}
	e.raftLeader = -1
	e.w.lastQuorumLoss = e.w.now
	if e.electing {
		return
	}
	e.electing = true
	e.w.at(max(e.noQuorumUntil, e.w.now)+e.w.between(300*time.Millisecond, 2500*time.Millisecond), e.vote)
}

func (e *etcd) hasQuorum() bool {
	n, voters := 0, 0
	for _, h := range e.w.hosts {
		if e.learner[h.id] {
			continue
		}
		if voters++; e.participates(h) {
			n++
		}
	}
	return n > voters/2
}

func (e *etcd) vote() {
	if e.w.lastQuorumLoss = e.w.now; e.w.now < e.noQuorumUntil || !e.hasQuorum() {
		e.w.after(e.w.between(100*time.Millisecond, 800*time.Millisecond), e.vote)
		return
	}
	e.electing = false
	for e.raftLeader < 0 {
		if h := e.w.hosts[e.w.rng.IntN(len(e.w.hosts))]; e.participates(h) && !e.learner[h.id] {
			e.raftLeader = h.id
		}
	}
	for id := range e.leases { // iteration order does not matter
		e.leases[id] = e.w.now + sessionTTL
	}
	e.w.logf(nil, "etcd's leader is on %s", e.w.hosts[e.raftLeader].name)
}

// expire removes expired leases. No lease expires without a leader.
func (e *etcd) expire() {
	if e.raftLeader < 0 {
		return
	}
	for id, until := range e.leases {
		if e.w.now < until {
			continue
		}
		delete(e.leases, id)
		if e.leaderLease == id && e.leader != "" {
			e.w.logf(nil, "the leader key of %s expires", e.leader)
			e.setLeader("", 0)
		}
		for i := range e.members {
			if e.members[i].lease == id {
				e.members[i] = member{}
			}
		}
	}
}

func (e *etcd) grant() int64 {
	e.nextLease++
	e.leases[e.nextLease] = e.w.now + sessionTTL
	return e.nextLease
}

func (e *etcd) setLeader(name string, lease int64) {
	changed := e.leader != name
	e.leader, e.leaderLease = name, lease
	e.rev++
	if !changed {
		return
	}
	for _, h := range e.w.data { // watches
		if h.pat.alive {
			h.pat.after(e.w.between(5*time.Millisecond, 150*time.Millisecond), h.pat.wake)
		}
		e.notify(h, h.pgha.kick)
	}
}

// notify delivers a watch event to the gate. Occasionally the event is lost or repeated late.
func (e *etcd) notify(h *host, deliver func()) {
	d := &h.pgha
	if !d.alive || (d.m != nil && d.m.isOwner()) {
		return
	}
	if !e.w.chance(10_000) {
		d.after(e.w.between(time.Millisecond, 20*time.Millisecond), deliver)
	}
	if e.w.chance(20_000) {
		d.after(e.w.between(0, 3*time.Second), deliver)
	}
}

// notifyRecord delivers the record to h's watch, unless its member is partitioned.
func (e *etcd) notifyRecord(h *host) {
	if r, rev := *e.rec, e.recordRev; e.participates(h) {
		e.notify(h, func() { h.pgha.handleWatchEvent(r, rev) })
	}
}

func (e *etcd) setSync(leader string, standbys []string) {
	e.rev++
	e.sync, e.proof = Sync{Leader: leader, Standbys: standbys, Rev: e.rev}, strictProof{}
	e.w.logf(nil, "sync key: %s %v", leader, standbys)
}

func (e *etcd) view(h *host) View {
	v := View{Record: e.rec, RecordRev: e.recordRev, Leader: e.leader, Sync: e.sync, Synchronous: e.synchronous,
		Paused: e.paused, ConfigRev: e.configRev, MaxLag: 3, Optime: e.optime, SwitchoverTarget: e.target, History: 1}
	v.Sync.Strict = e.validProof()
	if h.data {
		v.Lease = e.members[h.id].lease
	}
	for _, o := range e.w.data {
		if e.rec != nil && o.name == e.rec.Owner {
			v.Timeline = e.members[o.id].timeline
		} else if e.members[o.id].lease != 0 && o.pg.state == Recovery && (!e.synchronous || slices.Contains(e.sync.Standbys, o.name)) {
			v.HasSuccessor = v.HasSuccessor || !e.remote[o.id]
		}
	}
	return v
}

// send applies op before the response, much later, or never.
func (e *etcd) send(h *host, op Op, respond func(Result, error)) {
	w := e.w
	requestDelay, responseDelay := w.between(300*time.Microsecond, 5*time.Millisecond), w.between(300*time.Microsecond, 5*time.Millisecond)
	lost := w.chance(300)
	if w.now < w.flakyUntil {
		requestDelay, responseDelay = w.between(0, 350*time.Millisecond), w.between(0, 350*time.Millisecond)
		lost = w.chance(150_000)
	}
	if lost = lost || h.pgha.dropNextResponse; lost {
		h.pgha.dropNextResponse = false
		h.lastFault = max(h.lastFault, w.now+h.w.timers.TxnTimeout)
	}
	outcome := 0 // applied in time
	if lost {
		outcome = w.rng.IntN(3) // 1 = late, 2 = never
	}
	w.after(requestDelay, func() {
		if outcome == 0 && e.reachable(h) {
			r, err := e.apply(h, op)
			w.after(responseDelay, func() {
				if !lost && e.reachable(h) {
					respond(r, err)
				}
			})
			return
		}
		if op.Kind == Read || outcome == 2 || (outcome == 0 && w.chance(400_000)) {
			return
		}
		late := w.between(0, 2*time.Second)
		if w.chance(500_000) {
			late = w.between(0, maxApplyDelay-requestDelay)
		}
		w.after(late, func() {
			if e.checkLeader(); e.raftLeader >= 0 {
				w.logf(h, "a late transaction arrives")
				_, _ = e.apply(h, op)
			}
		})
	})
}

func (e *etcd) apply(h *host, op Op) (Result, error) {
	e.expire()
	var lease int64
	if h.data {
		lease = e.members[h.id].lease
	}
	ok := op.Kind != Read &&
		(op.Record == nil || *op.Record == e.recordRev) && (op.Leader == nil || *op.Leader == e.leader) &&
		(op.Lease == nil || *op.Lease == lease) && (op.Sync == nil || *op.Sync == e.sync.Rev) &&
		(op.Config == nil || *op.Config == e.configRev)
	routine := op.Kind == Renew && ok && e.rec.State == op.Put.State && e.rec.PromiseMS == op.Put.PromiseMS &&
		e.rec.HeartbeatPeers == op.Put.HeartbeatPeers
	if op.Kind != Read && !routine && e.w.tracing {
		e.w.logf(h, "etcd: %s done=%t %s leader=%q", op.Kind, ok, op.Put.Encode(), e.leader)
	}
	if ok {
		if _, found := e.leases[op.TakeLeader]; op.TakeLeader != 0 && !found {
			return Result{}, errors.New("requested lease not found")
		}
		e.checkWrite(h, op)
		put := op.Put
		e.rev++
		e.rec, e.recordRev = &put, e.rev
		for _, other := range e.w.data {
			e.notifyRecord(other)
		}
		if op.SkipTimelines != 0 {
			e.nextTimeline, e.configRev, e.target = max(e.nextTimeline, op.SkipTimelines)+10, e.rev, ""
		}
		if op.TakeLeader != 0 {
			e.setLeader(h.name, op.TakeLeader)
		}
	}
	return Result{Committed: ok, View: e.view(h)}, nil
}

// checkWrite asserts the invariants for each write of the record.
func (e *etcd) checkWrite(h *host, op Op) {
	w := e.w
	switch op.Kind {
	case Takeover:
		w.counts.takeovers++
		if m := h.pgha.m; e.rec != nil && e.rec.State != Closed && h.clock().Sub(m.seenAt) < e.rec.Promise() {
			w.counts.earlyTakeovers++
		}
	case Claim:
		w.counts.claims++
	case Create:
		w.counts.creates++
	case Release:
		w.counts.releases++
		if h.isGateOpen() {
			w.fail(invariantOneWriter, "%s says that its gate is shut, and it is open", h.name)
		}
	}
	e.countLosslessTakeover(h, op)
	if e.rec == nil || e.rec.Owner == op.Put.Owner && op.Kind != Takeover {
		return
	}
	e.checkSite(h)
	for _, o := range w.data {
		if o != h && o.kern.mode == ModeOwner && o.isGateOpen() {
			w.fail(invariantOneWriter, "%s becomes the owner while clients still pass to %s", h.name, o.name)
		}
	}
	if op.TakeLeader != 0 {
		if e.leader != "" && e.leader != e.rec.Owner && e.leader != h.name {
			w.fail(invariantLeaderIsOwner, "%s takes the leader key from %s, which is not the owner %s", h.name, e.leader, e.rec.Owner)
		}
		if op.TakeLeader != e.members[h.id].lease {
			w.fail(invariantLeaderIsOwner, "%s takes the leader key on a session that is not its Patroni's", h.name)
		}
	} else if e.leader != h.name {
		w.fail(invariantLeaderIsOwner, "%s becomes the owner while the leader key names %q", h.name, e.leader)
	}
	if op.Kind == Takeover {
		w.checkTakeoverJustified(h)
	}
	if op.Kind == Takeover || h.pg.state == Primary {
		w.checkCommits(h, "becomes the owner")
	}
	// An unelected primary must not cause the loss of commits that the last open owner acknowledged.
	if b := w.lastAcked; b != nil && h.pg.state == Primary && !h.pg.hasWAL(b, b.acked) {
		w.fail(invariantNoLostCommit, "%s becomes the owner as a primary and lacks what was acknowledged last", h.name)
	}
}

func (s Sync) allowsPromotion(name string) bool {
	return s.Leader == "" || s.Leader == name || slices.Contains(s.Standbys, name)
}
