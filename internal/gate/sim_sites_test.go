package gate

import (
	"maps"
	"slices"
	"testing"
	"time"
)

// Schedules with sites have their own seeds, so that the other seeds keep their schedules.
const firstSiteSeed = 1 << 30

const sealDuration = 8 * time.Second

// planSites makes c a remote replica, or starts just after the switchover of a planned site move to a.
func (w *world) planSites() {
	h := w.host("c")
	if w.seed%4 != 0 {
		h = w.host("a")
		w.at(w.between(time.Second, horizon), h.pgha.moveSite)
	}
	w.etcd.remote[h.id], w.etcd.learner[h.id], w.etcd.raftLeader = true, true, w.host("w").id
}

func (h *host) isRemote() bool { return h.store.remote[h.id] }

// moveSite seals the record and replaces etcd. A daemon that dies before the replacement stays in the old etcd.
func (d *driver) moveSite() {
	h, w := d.h, d.h.w
	if !d.running() || !d.m.isOwner() || h.pg.state != Primary {
		return
	}
	w.logf(h, "seals the record")
	d.m.Seal(sealDuration)
	if w.chance(500_000) {
		f := &fault{kind: faultKind(w.rng.IntN(int(numFaultKinds))), host: h.id, duration: w.between(0, 12*time.Second)}
		w.after(w.between(0, 2*time.Second), func() { w.inject(f, nil) })
	}
	if w.chance(100_000) { // a restart of the daemon is cancelled
		d.after(w.between(0, time.Second), d.m.CancelExtend)
	}
	deadline := w.now + 3*time.Second
	var poll func()
	poll = func() {
		switch {
		case d.m.IsSealed():
			record := *d.m.view.Record
			d.after(w.between(0, 3*time.Second), func() { d.beginGeneration(record) })
		case !d.m.isOwner() || w.now > deadline:
			d.m.Seal(0)
		default:
			d.kick()
			d.after(50*time.Millisecond, poll)
		}
	}
	poll()
}

// beginGeneration continues in a copy of etcd with this host as the only voter. The old etcd keeps its quorum.
func (d *driver) beginGeneration(record Record) {
	h, w, e := d.h, d.h.w, *d.h.store
	w.logf(h, "begins a generation")
	w.counts.siteMoves++
	record.PromiseMS = sealDuration.Milliseconds()
	e.rev += 1_000_000
	e.rec, e.recordRev, e.leases, e.nextLease = &record, e.rev, maps.Clone(e.leases), e.nextLease+1_000_000
	e.leader, e.leaderLease, e.target = h.name, e.grant(), ""
	e.setSync(h.name, nil)
	e.raftLeader, e.electing, e.noQuorumUntil = -1, false, w.now+w.between(0, sealDuration)
	for _, o := range w.hosts {
		e.learner[o.id], e.remote[o.id] = o != h, o != h && w.chance(500_000)
		if o != h {
			w.after(w.between(0, 30*time.Second), o.followGeneration)
		}
	}
	w.etcd, h.store = &e, &e
	d.m.SetRemote(false)
	d.after(w.between(0, 3*time.Second), func() { d.m.Seal(0) })
}

// followGeneration moves the host to the new etcd. A restarted daemon has forgotten the generation, and starts over.
func (h *host) followGeneration() {
	w, d := h.w, &h.pgha
	if h.store == w.etcd {
		return
	}
	w.after(5*time.Second, h.followGeneration)
	if !d.running() {
		return
	}
	setSuperseded := func(superseded bool) {
		if h.data {
			d.m.SetSuperseded(superseded)
			d.m.SetRemote(h.isRemote())
			d.kick()
		}
	}
	setSuperseded(true)
	d.after(w.between(0, 3*time.Second), func() {
		w.logf(h, "joins the new etcd")
		h.store = w.etcd
		h.store.learner[h.id] = h.isRemote()
		setSuperseded(false)
	})
}

func (w *world) isMoving() bool {
	return slices.ContainsFunc(w.hosts, func(h *host) bool { return h.store != w.etcd })
}

// checkSite asserts that h may become the owner in e.
func (e *etcd) checkSite(h *host) {
	switch {
	case e != e.w.etcd:
		e.w.fail(invariantOneWriter, "%s becomes the owner in a replaced generation", h.name)
	case e.remote[h.id] && !(e.synchronous && e.sync.allowsPromotion(h.name)):
		e.w.fail(invariantLeaderIsOwner, "%s becomes the owner outside the active site", h.name)
	}
}

func TestShortSiteSimulation(t *testing.T) { simulateSites(t, 60) }

func simulateSites(t *testing.T, n int) {
	t.Helper()
	c := exploreWithAllGuards(t, firstSiteSeed, n)
	t.Logf("%d schedules: %d site moves, %d takeovers", c.schedules, c.siteMoves, c.takeovers)
	if c.siteMoves < n/5 || c.takeovers < n/10 {
		t.Error("too few site moves or takeovers")
	}
}
