package gate

import (
	"slices"
	"time"
)

// patroni simulates a Patroni version that does not reacquire a lost leader key.
type patroni struct {
	proc
	lease             int64
	lastEtcdReply     time.Duration
	busy              bool          // a promotion, demotion or start is in progress
	backoffUntil      time.Duration // stays out of the leader race until then
	timerGen          int
	hookCalls         int
	lastRefusal       string
	retryTimeout      time.Duration
	restartsAsPrimary bool      // after a crash, without pre_promote
	strict            bool      // in the configuration that it has loaded
	promotion         promotion // the last that it started
}

const patroniLoopInterval = time.Second

func (p *patroni) boot() {
	p.start()
	p.lease, p.busy, p.lastEtcdReply, p.backoffUntil = 0, false, p.h.w.now, 0
	p.after(p.h.w.between(300*time.Millisecond, 1200*time.Millisecond), p.wake)
}

func (p *patroni) crash(downtime time.Duration) {
	p.kill()
	h := p.h
	h.w.after(downtime, func() {
		if h.up && !p.alive {
			p.boot()
		}
	})
}

func (p *patroni) wake() {
	p.timerGen++
	gen := p.timerGen
	p.after(p.h.w.between(patroniLoopInterval*9/10, patroniLoopInterval*11/10), func() {
		if gen == p.timerGen {
			p.wake()
		}
	})
	p.cycle()
}

// snapshot is the etcd state read by one Patroni cycle.
type snapshot struct {
	leader, target string
	sync           Sync
	paused, strict bool
	configRev      int64
	nextTimeline   int
}

func (p *patroni) cycle() {
	e := p.h.store
	if !e.reachable(p.h) {
		if p.h.w.now-p.lastEtcdReply > p.retryTimeout && p.h.pg.state == Primary && !e.paused {
			p.demote(false)
		}
		return
	}
	e.expire()
	s := snapshot{e.leader, e.target, e.sync, e.paused, e.strict, e.configRev, e.nextTimeline}
	p.step(atPatroni, func() {
		if e.reachable(p.h) {
			p.lastEtcdReply = p.h.w.now
			p.act(s)
			p.loadConfig(s)
		}
	})
}

// keepAlive renews the lease and the member key.
func (p *patroni) keepAlive() {
	e := p.h.store
	e.expire()
	if _, ok := e.leases[p.lease]; !ok || p.lease == 0 {
		p.lease = e.grant()
	}
	e.leases[p.lease] = p.h.w.now + sessionTTL
	timeline := p.h.pg.branch.timeline
	if p.h.pg.state == Gone {
		timeline = 0 // PostgreSQL cannot be queried
	}
	e.members[p.h.id] = member{p.lease, timeline}
}

func (p *patroni) act(s snapshot) {
	w, e, pg := p.h.w, p.h.store, &p.h.pg
	p.keepAlive()
	switch {
	case s.leader == p.h.name:
		if e.leader != p.h.name {
			p.follow()
			return
		}
		e.leaderLease = p.lease
		p.lead(s)
	case s.leader != "":
		if !s.paused || pg.state != Primary {
			p.follow()
		}
	case pg.state == Primary && !p.busy && s.target == "":
		if s.sync.allowsPromotion(p.h.name) || !e.synchronous {
			p.acquire(s)
		} else if !s.paused {
			p.demote(false)
		}
	case pg.state == Gone && !p.busy:
		p.startAsReplica()
	case pg.state == Recovery && !p.busy && !s.paused && p.isHealthiest(s) && !p.checkWAL().Behind:
		p.after(w.between(0, 50*time.Millisecond), func() { p.acquire(s) })
	}
}

// acquire takes an absent leader key.
func (p *patroni) acquire(s snapshot) {
	e := p.h.store
	if e.expire(); !e.reachable(p.h) || e.leader != "" {
		return
	}
	if _, ok := e.leases[p.lease]; !ok {
		return
	}
	p.h.w.logf(p.h, "Patroni takes the leader key")
	e.setLeader(p.h.name, p.lease)
	s.leader = p.h.name
	p.lead(s)
}

// follow runs the cycle of a Patroni without the leader key.
func (p *patroni) follow() {
	switch pg := &p.h.pg; {
	case p.busy:
	case pg.state == Primary:
		p.demote(false)
	case pg.state == Gone:
		p.startAsReplica()
	case pg.state == Recovery && pg.source() == nil && p.divergedFrom() != nil:
		pg.stop() // to be rewound
	}
}

// lead runs the cycle of a Patroni that holds the leader key.
func (p *patroni) lead(s snapshot) {
	e, pg := p.h.store, &p.h.pg
	if p.busy || (pg.alive && !pg.running()) {
		return
	}
	switch pg.state {
	case Primary:
		e.optime = pg.lsn
		if e.target == p.h.name {
			e.target = ""
		}
		p.updateSyncKey(s)
	case Gone:
		if pg.primary && p.restartsAsPrimary {
			pg.launch(true, p.h.w.between(300*time.Millisecond, 3*time.Second))
			return
		}
		p.startAsReplica()
	case Recovery:
		check := p.checkWAL()
		if p.h.w.now < p.backoffUntil || check.Behind {
			e.setLeader("", 0)
			return
		}
		if check.Refusal != "" {
			return
		}
		if e.synchronous {
			if e.sync.Rev != s.sync.Rev {
				return // postponed: the sync key changed concurrently
			}
			e.setSync(p.h.name, nil)
		}
		pg.sync = p.withoutStandby()
		p.busy = true
		p.promotion = promotion{firstFreeTimeline: s.nextTimeline, returns: p.h.w.counts.returns}
		w, begin := p.h.w, time.Duration(0)
		if w.chance(50_000) { // a host that is overloaded starts the script late
			begin = w.between(0, 15*time.Second)
		}
		p.after(begin, func() { p.prePromote(w.now + 10*time.Second) })
	}
}

// prePromote simulates the pre_promote hook, which asks the daemon for admission.
func (p *patroni) prePromote(until time.Duration) {
	w, d, e := p.h.w, &p.h.pgha, p.h.store
	switch {
	case !w.disabled.enabled(guardAdmission):
		p.step(atPromote, p.promote)
		return
	case e.reachable(p.h) && e.leader != p.h.name: // terminated
		p.busy = false
		return
	case !d.alive || w.now > until:
		p.busy, p.backoffUntil = false, w.now+sessionTTL
		if e.reachable(p.h) && e.leader == p.h.name {
			w.logf(p.h, "pre_promote fails: Patroni gives the leader key back")
			e.setLeader("", 0)
		}
		return
	}
	p.hookCalls++
	calledAt, call := w.now, p.hookCalls
	d.after(0, func() {
		ok, reason := d.m.Admit(p.h.clock())
		if !ok {
			if w.tracing && reason != p.lastRefusal {
				p.lastRefusal = reason
				w.logf(p.h, "not admitted: %s", reason)
			}
			d.loop()
			p.after(d.m.timers.PollInterval, func() {
				if call == p.hookCalls {
					p.prePromote(until)
				}
			})
			return
		}
		w.counts.admissions++
		p.h.admittedIncarnation = p.h.pg.incarnation
		w.logf(p.h, "ADMITTED")
		if e.rec == nil || e.rec.Owner != p.h.name {
			w.fail(invariantLeaderIsOwner, "%s is admitted while the record does not name it", p.h.name)
		}
		d.step(atAdmit, func() {
			p.after(0, func() {
				if call == p.hookCalls && w.now-calledAt <= time.Second { // not too old to be used
					p.hookCalls++
					p.step(atPromote, p.promote)
				}
			})
		})
	})
	// A daemon that hangs or dies never answers; the script asks again.
	p.after(1100*time.Millisecond, func() {
		if p.busy && call == p.hookCalls {
			p.prePromote(until)
		}
	})
}

func (p *patroni) promote() {
	w, e := p.h.w, p.h.store
	if !w.disabled.enabled(guardAdmission) && (e.rec == nil || e.rec.Owner != p.h.name) {
		w.fail(invariantLeaderIsOwner, "%s promotes while the record does not name it", p.h.name)
	}
	// pg_ctl promote has been issued and cannot be cancelled.
	took := w.between(2*time.Millisecond, 250*time.Millisecond)
	if w.chance(50_000) { // much to replay
		took = w.between(0, 8*time.Second)
	}
	started := p.promotion
	p.h.pg.after(took, func() {
		p.h.pg.promote(started)
		p.busy = false
	})
	p.after(2*time.Second, func() { p.busy = false })
}

// demote stops a primary and starts it again as a replica.
func (p *patroni) demote(keepKey bool) {
	if p.busy {
		return
	}
	w := p.h.w
	w.logf(p.h, "Patroni demotes")
	p.busy = true
	p.after(w.between(20*time.Millisecond, 400*time.Millisecond), func() {
		p.h.pg.stop()
		p.busy = false
		if keepKey {
			p.h.pg.primary = false
		}
		p.after(w.between(100*time.Millisecond, 600*time.Millisecond), p.wake)
	})
}

// divergedFrom returns the running primary that this node cannot follow without a rewind, or nil.
func (p *patroni) divergedFrom() *postgres {
	for _, o := range p.h.w.data {
		if o != p.h && o.pg.state == Primary && o.pg.running() && p.h.w.linked(p.h, o) && !p.h.pg.canFollow(&o.pg) {
			return &o.pg
		}
	}
	return nil
}

// startAsReplica starts PostgreSQL as a replica, rewinding it if necessary.
func (p *patroni) startAsReplica() {
	w, pg := p.h.w, &p.h.pg
	if pg.state != Gone || p.busy {
		return
	}
	took := w.between(200*time.Millisecond, 1500*time.Millisecond)
	if o := p.divergedFrom(); o != nil && p.h.store.leader == o.h.name && !w.isUnapprovedPrimary(o.h) {
		w.logf(p.h, "rewound to %s", o.h.name)
		pg.branch, pg.lsn = o.branch, o.lsn
		took += w.between(0, 2*time.Second)
	}
	pg.launch(false, took)
}

// isHealthiest is Patroni's own check before it takes an absent leader key.
func (p *patroni) isHealthiest(s snapshot) bool {
	w, e := p.h.w, p.h.store
	if w.now < p.backoffUntil || (s.target != "" && s.target != p.h.name) || (e.synchronous && !s.sync.allowsPromotion(p.h.name)) {
		return false
	}
	for _, o := range w.data {
		if o == p.h || !w.linked(p.h, o) || !o.pat.running() || !e.synchronous && e.remote[o.id] && o.pg.state != Primary { // nofailover
			continue
		}
		if o.pg.state == Primary || (o.pg.state == Recovery && (!e.synchronous || s.sync.allowsPromotion(o.name)) &&
			(o.pg.branch.timeline > p.h.pg.branch.timeline || (o.pg.branch.timeline == p.h.pg.branch.timeline && o.pg.lsn > p.h.pg.lsn))) {
			return false
		}
	}
	return true
}

// updateSyncKey maintains the sync key on the primary.
func (p *patroni) updateSyncKey(s snapshot) {
	w, e, pg := p.h.w, p.h.store, &p.h.pg
	if !e.synchronous {
		return
	}
	// Compare against the revision that this cycle read.
	p.strict = p.strict || s.strict // as the launcher does
	proof := p.nextProof(s)
	cas := func(standbys []string, then func()) {
		p.step(atSync, func() {
			if e.expire(); !e.reachable(p.h) || e.sync.Rev != s.sync.Rev {
				return
			}
			e.setSync(p.h.name, standbys)
			if len(standbys) == 0 {
				e.proof = proof
			}
			p.step(atSync, then)
		})
	}
	clear := func() {
		pg.sync = p.withoutStandby()
		pg.ackReplicated()
	}
	var eligible []string
	for _, o := range w.data {
		if o.pg.source() == pg && !e.remote[o.id] {
			eligible = append(eligible, o.name)
		}
	}
	switch listed := s.sync.Standbys; {
	case s.sync.Leader != p.h.name:
		cas(nil, clear)
	case len(listed) > 0 && !slices.Contains(eligible, listed[0]):
		cas(nil, clear)
	case len(listed) > 0:
	case len(pg.sync) == 0 || pg.sync[0] == absentStandby:
		if len(eligible) > 0 {
			pg.sync, pg.syncAt = eligible[:1:1], pg.lsn
		}
	case !slices.Contains(eligible, pg.sync[0]):
		clear()
	default:
		for _, o := range w.data {
			if o.name == pg.sync[0] && o.pg.hasWAL(pg.branch, pg.syncAt) {
				cas(pg.sync, func() {})
			}
		}
	}
}
