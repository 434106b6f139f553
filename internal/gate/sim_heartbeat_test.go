package gate

import (
	"slices"
	"time"
)

// heartbeatProc simulates a host's heartbeat process. It and the daemon fail independently.
type heartbeatProc struct {
	proc
	m                  *HeartbeatMachine
	lastStatus         HeartbeatStatus
	statusArrival      time.Duration // of the last status; preserves message order
	configArrival      time.Duration // of the last configuration
	configDelayedUntil time.Duration
	dropPeerPeriod     int // if set, a responsive peer is periodically omitted
}

func (p *heartbeatProc) boot() {
	h := p.h
	if h.oldVersion {
		return
	}
	p.start()
	p.m, p.lastStatus = NewHeartbeatMachine(h.name, h.clock()), HeartbeatStatus{}
	p.m.disabled = h.w.disabled
	p.connect()
	p.after(0, p.tick)
}

// connect reconnects the daemon and the heartbeat process after either has started.
func (p *heartbeatProc) connect() {
	h := p.h
	if h.data {
		p.sendStatus(HeartbeatStatus{})
		p.lastStatus = HeartbeatStatus{}
		return
	}
	// A witness has no gate: it reads the record once.
	if p.m.ready || !p.alive || !h.pgha.alive {
		return
	}
	if e, read := h.store, h.clock(); e.reachable(h) && (e.rec == nil || !e.rec.IsSealed()) {
		o := HeartbeatConfig{At: read, ReadAt: read, Rev: e.recordRev}
		p.after(h.w.between(time.Millisecond, 10*time.Millisecond), func() { p.m.Configure(o) })
	}
	p.after(50*time.Millisecond, p.connect)
}

func (p *heartbeatProc) crash(downtime time.Duration) {
	if !p.alive {
		return
	}
	h := p.h
	h.w.logf(h, "the heart dies")
	p.kill()
	p.sendStatus(HeartbeatStatus{})
	h.w.after(downtime, func() {
		if h.up && !p.alive {
			p.boot()
		}
	})
}

func (p *heartbeatProc) sendStatus(n HeartbeatStatus) {
	h := p.h
	if !h.data || !h.pgha.alive {
		return
	}
	d := &h.pgha
	p.statusArrival = max(p.statusArrival+1, h.w.now+h.w.messageDelay(500))
	d.after(p.statusArrival-h.w.now, func() {
		changed := d.m.SetHeartbeatStatus(n, h.clock())
		d.configureHeartbeat()
		if changed {
			d.kick()
		}
	})
}

func (d *driver) configureHeartbeat() {
	o, ok := d.m.NextHeartbeatConfig(d.h.clock())
	p := &d.h.heartbeat
	if !ok || !p.alive {
		return
	}
	w := d.h.w
	p.configArrival = max(p.configArrival+1, w.now+w.messageDelay(500), p.configDelayedUntil)
	p.after(p.configArrival-w.now, func() { p.m.Configure(o) })
}

// messageDelay returns a random latency, which is long in slowPPM of a million cases.
func (w *world) messageDelay(slowPPM int) time.Duration {
	if w.chance(slowPPM) {
		return w.between(0, 2*time.Second)
	}
	return w.between(100*time.Microsecond, 3*time.Millisecond)
}

// send delivers a message to another heartbeat process, queueing it while that process is suspended.
func (p *heartbeatProc) send(o *host, do func(now Instant)) {
	w := p.h.w
	w.after(w.messageDelay(10_000), func() {
		if w.linked(p.h, o) && o.heartbeat.alive {
			o.heartbeat.after(0, func() {
				now := o.clock()
				o.heartbeat.m.Tick(now)
				do(now)
			})
		}
	})
}

func (w *world) host(name string) *host {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.name == name })]
}

func (p *heartbeatProc) tick() {
	h, w := p.h, p.h.w
	now := h.clock()
	p.m.Tick(now)
	for _, o := range w.hosts {
		if o != h && w.linked(h, o) && o.heartbeat.running() {
			p.m.RecordReply(o.name, now)
		}
	}
	if peers, o := p.m.RenewTargets(now); len(peers) > 0 {
		p.step(atHeartbeatRequest, func() { p.requestGrants(peers, o, now) })
	}
	if peers, o := p.m.RevokeTargets(now); h.data {
		for _, name := range peers {
			p.send(w.host(name), func(at Instant) {
				other := &w.host(name).heartbeat
				if left, ok := other.m.Revoke(o.Owner, o.Rev, o.TTL, at); ok {
					other.step(atHeartbeatReply, func() {
						other.send(h, func(at Instant) {
							p.m.HandleRevoked(name, o.Rev, left, at)
							p.report(at)
						})
					})
				}
			})
		}
	}
	p.report(now)
	p.after(h.worldDuration(p.m.ScheduleTick(h.data, now)), p.tick)
}

func (p *heartbeatProc) requestGrants(peers []string, o HeartbeatConfig, sent Instant) {
	h, w, inc := p.h, p.h.w, p.incarnation
	for _, other := range w.hosts { // unlisted members must also see that the owner is alive
		if other != h && !slices.Contains(peers, other.name) {
			p.send(other, func(at Instant) { other.heartbeat.m.RecordRequest(h.name, at) })
		}
	}
	for _, name := range peers {
		p.send(w.host(name), func(at Instant) {
			other := &w.host(name).heartbeat
			if !other.m.Grant(h.name, o.Rev, o.TTL, at) {
				return
			}
			other.step(atHeartbeatReply, func() {
				other.send(h, func(at Instant) {
					until, ok := p.m.HandleGrant(name, sent, o.TTL, at)
					if !ok || p.incarnation != inc {
						return
					}
					p.step(atHeartbeatApply, func() {
						read := h.clock().Mono
						p.step(atHeartbeatApply, func() {
							if h.setHeartbeatLease(until, read) {
								p.m.SetExpiry(until)
							}
						})
					})
				})
			})
		})
	}
}

// report sends the status to the daemon if it has changed.
func (p *heartbeatProc) report(now Instant) {
	n := p.m.Status(now)
	if len(n.Responsive) > 0 && p.dropPeerPeriod > 0 && int(now.Mono/(1200*time.Millisecond))%p.dropPeerPeriod == 0 {
		n.Responsive = n.Responsive[:len(n.Responsive)-1] // as if that peer had been slow
	}
	same := n.ConfigAt == p.lastStatus.ConfigAt && n.Ready == p.lastStatus.Ready && n.RevokedRev == p.lastStatus.RevokedRev &&
		slices.Equal(n.Responsive, p.lastStatus.Responsive)
	if same && n.Until == p.lastStatus.Until {
		return
	}
	p.lastStatus = n
	p.sendStatus(n)
}

// setHeartbeatLease writes the heartbeat deadline to the kernel and reports whether it succeeded.
func (h *host) setHeartbeatLease(until Instant, read time.Duration) bool {
	left := (until.Mono - read).Truncate(time.Millisecond)
	if left < 10*time.Millisecond || (h.w.now < h.kernelFailsUntil && !h.failsDaemonOnly && h.w.chance(500_000)) {
		return false
	}
	h.heartbeatFence = fence{until: h.kernelTime() + left, wall: until.Wall}
	h.w.checkInvariants()
	return true
}

func (h *host) hasHeartbeatLease() bool {
	return h.kernelTime() < h.heartbeatFence.until && (!h.w.disabled.enabled(guardWallDeadline) || h.clock().Wall < h.heartbeatFence.wall)
}

// timers returns the cluster's timers as this host's version understands them.
func (h *host) timers() Timers {
	t := h.w.timers
	if h.oldVersion {
		t.HeartbeatTTL = 0
	}
	return t
}
