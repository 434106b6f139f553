package gate

import (
	"slices"
	"time"
)

// beating is a host's heart: a process of its own, which lives on when the daemon
// ends, and the reverse.
type beating struct {
	proc
	m       *Heart
	told    News          // the daemon, last
	newsAt  time.Duration // when the last news arrives: they keep their order
	orderAt time.Duration // when the last orders arrive
	deaf    time.Duration // orders arrive no sooner
	few     int           // drops some of those that are near, for a while
}

func (p *beating) boot() {
	h := p.h
	if h.old {
		return
	}
	p.start()
	p.m, p.told = NewHeart(h.name, h.clock()), News{}
	p.m.off = h.w.off
	p.connect()
	p.after(0, p.round)
}

// connect is what daemon and heart do when either has started.
func (p *beating) connect() {
	h := p.h
	if h.data {
		p.tell(News{})
		p.told = News{}
		return
	}
	// A witness has no gate: it reads the record once.
	if p.m.known || !p.alive || !h.pgha.alive {
		return
	}
	if e, read := &h.w.etcd, h.clock(); e.reachable(h) {
		o := Orders{At: read, Read: read, Rev: e.rrev}
		p.after(h.w.between(time.Millisecond, 10*time.Millisecond), func() { p.m.Obey(o) })
	}
	p.after(50*time.Millisecond, p.connect)
}

func (p *beating) crash(back time.Duration) {
	if !p.alive {
		return
	}
	h := p.h
	h.w.logf(h, "the heart dies")
	p.kill()
	p.tell(News{})
	h.w.after(back, func() {
		if h.up && !p.alive {
			p.boot()
		}
	})
}

// tell has the daemon hear of the heart.
func (p *beating) tell(n News) {
	h := p.h
	if !h.data || !h.pgha.alive {
		return
	}
	d := &h.pgha
	p.newsAt = max(p.newsAt+1, h.w.now+h.w.late(500))
	d.after(p.newsAt-h.w.now, func() {
		look := d.m.Heard(n, h.clock())
		d.order()
		if look {
			d.kick()
		}
	})
}

// order has the heart hear of the daemon.
func (d *driver) order() {
	o, ok := d.m.Orders(d.h.clock())
	p := &d.h.heart
	if !ok || !p.alive {
		return
	}
	w := d.h.w
	p.orderAt = max(p.orderAt+1, w.now+w.late(500), p.deaf)
	p.after(p.orderAt-w.now, func() { p.m.Obey(o) })
}

// late is how long a message takes on its way: in so many of a million cases, long.
func (w *world) late(often int) time.Duration {
	if w.chance(often) {
		return w.between(0, 2*time.Second)
	}
	return w.between(100*time.Microsecond, 3*time.Millisecond)
}

// send brings a message to another heart, where it may wait for a process that is
// stopped.
func (p *beating) send(o *host, do func(now Moment)) {
	w := p.h.w
	w.after(w.late(10_000), func() {
		if w.linked(p.h, o) && o.heart.alive {
			o.heart.after(0, func() {
				now := o.clock()
				o.heart.m.Look(now)
				do(now)
			})
		}
	})
}

func (w *world) host(name string) *host {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.name == name })]
}

// round is what a heart does all the time.
func (p *beating) round() {
	h, w := p.h, p.h.w
	now := h.clock()
	p.m.Look(now)
	for _, o := range w.hosts {
		if o != h && w.linked(h, o) && o.heart.running() {
			p.m.Answered(o.name, now)
		}
	}
	if who, o := p.m.Asks(now); len(who) > 0 {
		p.step(atAsk, func() { p.ask(who, o, now) })
	}
	if who, o := p.m.Closes(now); h.data {
		for _, name := range who {
			p.send(w.host(name), func(at Moment) {
				other := &w.host(name).heart
				if left, ok := other.m.Close(o.Owner, o.Rev, o.For, at); ok {
					other.step(atAnswered, func() {
						other.send(h, func(at Moment) {
							p.m.Closed(name, o.Rev, left, at)
							p.report(at)
						})
					})
				}
			})
		}
	}
	p.report(now)
	p.after(h.real(p.m.Pause(h.data, now)), p.round)
}

func (p *beating) ask(who []string, o Orders, sent Moment) {
	h, w, inc := p.h, p.h.w, p.inc
	for _, other := range w.hosts { // all are to know that it lives
		if other != h && !slices.Contains(who, other.name) {
			p.send(other, func(at Moment) { other.heart.m.Heard(h.name, at) })
		}
	}
	for _, name := range who {
		p.send(w.host(name), func(at Moment) {
			other := &w.host(name).heart
			if !other.m.Answer(h.name, o.Rev, o.For, at) {
				return
			}
			other.step(atAnswered, func() {
				other.send(h, func(at Moment) {
					until, ok := p.m.Held(name, sent, o.For, at)
					if !ok || p.inc != inc {
						return
					}
					p.step(atHeld, func() {
						read := h.clock().Mono
						p.step(atHeld, func() {
							if h.setContact(until, read) {
								p.m.Applied(until)
							}
						})
					})
				})
			})
		})
	}
}

// report tells the daemon what has changed.
func (p *beating) report(now Moment) {
	n := p.m.News(now)
	if len(n.Near) > 0 && p.few > 0 && int(now.Mono/(1200*time.Millisecond))%p.few == 0 {
		n.Near = n.Near[:len(n.Near)-1] // as if that one had been slow
	}
	same := n.Follows == p.told.Follows && n.Known == p.told.Known && n.Quiet == p.told.Quiet && slices.Equal(n.Near, p.told.Near)
	if same && n.Until == p.told.Until {
		return
	}
	p.told = n
	p.tell(n)
}

// setContact has the kernel leave the gate open until then, as far as contact goes.
// It says whether the kernel has taken that.
func (h *host) setContact(until Moment, read time.Duration) bool {
	left := (until.Mono - read).Truncate(time.Millisecond)
	if left < 10*time.Millisecond || (h.w.now < h.broken && !h.stubborn && h.w.chance(500_000)) {
		return false
	}
	h.contact = fence{until: h.timer() + left, wall: until.Wall}
	h.w.check()
	return true
}

// touched says whether the kernel's element of another member's answer is there.
func (h *host) touched() bool {
	return h.timer() < h.contact.until && (!h.w.off.on(guardPause) || h.clock().Wall < h.contact.wall)
}

// timers are those of the cluster, as this host's version knows them.
func (h *host) timers() Timers {
	t := h.w.t
	if h.old {
		t.Contact = 0
	}
	return t
}
