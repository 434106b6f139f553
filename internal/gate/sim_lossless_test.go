package gate

import (
	"slices"
	"testing"
	"time"
)

// These schedules lose a primary for good in the two states in which Patroni would promote no node, although one has every commit.
// They have their own seeds, so that the other seeds keep their schedules.
const firstLosslessSeed = 1 << 29

// absentStandby is the value of synchronous_standby_names with which strict mode makes commits wait.
const absentStandby = "absent"

// strictProof is the field that the launcher adds to the sync key.
type strictProof struct {
	configRev int64
	nodes     []string
}

func isLosslessSeed(seed uint64) bool { return seed >= firstLosslessSeed && seed < firstSiteSeed }

// planSecondLoss freezes the target of a switchover in its promotion. The last primary returns, serves, and loses the leader key.
// The target then wakes up writable, and in asynchronous mode Patroni gives it that key.
func (w *world) planSecondLoss() {
	w.etcd.synchronous = w.chance(300_000)
	lostAfter := w.between(8*time.Second, 12*time.Second)
	frozenFor := lostAfter + sessionTTL + w.between(-2*time.Second, 4*time.Second)
	secondLoss := &fault{kind: killPatroni, host: theOwner, at: lostAfter, duration: 2 * sessionTTL}
	if w.chance(500_000) {
		secondLoss.followUp = &fault{kind: killPostgres, host: theOwner}
	}
	w.faults = append(w.faults,
		&fault{kind: switchover, host: anotherDataNode, at: w.between(5*time.Second, 7*time.Second)},
		&fault{kind: stopAll, host: hostAtFailpoint, point: atPromote, nth: 1, duration: frozenFor, followUp: secondLoss})
}

func (w *world) planLosslessScenario() {
	if w.seed%12 == 3 {
		w.planSecondLoss()
		return
	}
	begin, outage := w.between(6*time.Second, 10*time.Second), w.between(12*time.Second, 30*time.Second)
	w.etcd.synchronous = true
	if w.seed%3 == 0 { // the target of a switchover is lost during its promotion
		w.addFault(fault{kind: switchover, host: anotherDataNode, at: begin})
		point := oneOf(w, atSendClaim, atAdmit, atPromote)
		kind := oneOf(w, powerOff, cutHost, stopAll, stopPgha)
		w.addFault(fault{kind: kind, host: hostAtFailpoint, point: point, nth: 1, duration: outage})
		return
	}
	w.setStrict(true)
	for range 1 + w.rng.IntN(4) {
		w.addFault(fault{kind: cutDirect, host: theOwner, at: begin + w.between(0, time.Second),
			duration: w.between(time.Second, 8*time.Second)})
	}
	lostAt := begin + w.between(time.Second, 6*time.Second)
	w.addFault(fault{kind: oneOf(w, powerOff, cutHost, stopAll), host: theOwner, at: lostAt, duration: outage})
	for strict := false; w.chance(400_000); strict = !strict {
		lostAt -= w.between(0, 2*time.Second)
		w.at(lostAt, func() { w.setStrict(strict) })
	}
}

func (w *world) setStrict(strict bool) {
	e := w.etcd
	w.logf(nil, "strict mode: %t", strict)
	e.rev++
	e.strict, e.configRev = strict, e.rev
}

// validProof returns the nodes of the proof in the sync key, as patroni.ParseView does.
func (e *etcd) validProof() []string {
	if e.proof.configRev != e.configRev && e.w.disabled.enabled(guardStrictConfig) {
		return nil
	}
	return e.proof.nodes
}

// nextProof is next_proof of pgha_strict.py. All other data nodes are members that Patroni may pick.
func (p *patroni) nextProof(s snapshot) strictProof {
	if !s.strict || s.sync.Leader != p.h.name || len(s.sync.Standbys) == 0 {
		return strictProof{}
	}
	proof := strictProof{configRev: s.configRev}
	for _, o := range p.h.w.data {
		if o != p.h {
			proof.nodes = append(proof.nodes, o.name)
		}
	}
	return proof
}

// withoutStandby returns synchronous_standby_names for a primary that has none.
func (p *patroni) withoutStandby() []string {
	if p.strict {
		return []string{absentStandby}
	}
	return nil
}

// loadConfig applies the configuration that a cycle has read. Patroni does so only after that cycle.
func (p *patroni) loadConfig(s snapshot) {
	pg := &p.h.pg
	p.strict = s.strict
	if len(pg.sync) == 0 || pg.sync[0] == absentStandby {
		pg.sync = p.withoutStandby()
	}
}

// checkLatePromotion checks a promotion that ends after the last primary has returned. It may lack commits, because it serves no client.
func (w *world) checkLatePromotion(h *host) {
	w.counts.latePromotions++
	if h.admittedIncarnation != h.pg.incarnation {
		w.fail(invariantNoLostCommit, "the late promotion of %s was not admitted", h.name)
	}
	if h.isGateOpen() {
		w.fail(invariantNoLostCommit, "the late promotion of %s is not fenced", h.name)
	}
}

// knownReturns counts the returns that precede the branch or its parent. A replica that streams from the returned primary before its
// own promotion begins takes the timeline after that primary's. No skip prevents that; docs/design/fencing.md names this limit.
func (b *branch) knownReturns() int { return max(b.returns, b.parent.returns) }

// isUnapprovedPrimary reports whether h is writable after a late promotion. Its gate then blocks pg_rewind too.
func (w *world) isUnapprovedPrimary(h *host) bool {
	return h.pg.branch.returns < w.counts.returns && !h.isGateOpen()
}

// checkTimelineIsNew asserts that a promotion from before a return and one from after it take different timelines. Both may archive WAL.
// Nor may a later promotion take the timeline of the returned primary.
func (w *world) checkTimelineIsNew(h *host, b *branch) {
	if r := w.etcd.rec; b.returns > 0 && r != nil && r.Owner == h.name && r.Acked.Timeline == b.timeline {
		w.fail(invariantUniqueTimeline, "%s takes timeline %d, on which commits were acknowledged", h.name, b.timeline)
	}
	for _, other := range w.branches {
		if other.timeline == b.timeline && other.knownReturns() != b.knownReturns() {
			w.fail(invariantUniqueTimeline, "%s takes timeline %d, which a promotion on the other side of a return has taken",
				h.name, b.timeline)
		}
	}
}

// countLosslessTakeover counts a takeover that does not rely on the standbys in the sync key.
func (e *etcd) countLosslessTakeover(h *host, op Op) {
	switch {
	case op.SkipTimelines != 0:
		e.w.counts.returns++
	case op.Kind == Takeover && e.synchronous && !slices.Contains(e.sync.Standbys, h.name):
		e.w.counts.strictTakeovers++
	}
}

func TestShortLosslessSimulation(t *testing.T) { simulateLossless(t, 100) }

func simulateLossless(t *testing.T, n int) {
	t.Helper()
	c := exploreWithAllGuards(t, firstLosslessSeed, n)
	t.Logf("%d schedules: %d returns of the last primary, %d late promotions, %d takeovers in strict mode",
		c.schedules, c.returns, c.latePromotions, c.strictTakeovers)
	if c.returns < n/20 || c.strictTakeovers < n/20 {
		t.Error("too few takeovers by nodes outside the sync key")
	}
	if c.latePromotions < n/100 {
		t.Error("too few promotions end after a return")
	}
}
