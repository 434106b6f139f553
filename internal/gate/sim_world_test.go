package gate

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// The simulation runs a whole cluster in virtual time on one goroutine. It is deterministic for a seed, so a failing schedule can
// be replayed.
//
// It shares the gate's assumptions: a host's clocks run up to 2% fast or slow, or only the adjusted clock by up to 8.3%; kernel
// timers and packet filters run while the host does; and only the gate changes the element and the guard. A paused VM, whose
// kernel timers stop too, is out of scope: on a frozen host all processes are suspended but the kernel keeps running.
//
// Not simulated: foreign rules that open the port, and InvalidateKernelState; Unix socket sessions; a wall clock step during a
// kernel write; TCP retransmission of dropped replies; tags and leaving nodes; multiple synchronous standbys; disks that fill up
// or lose writes newer than the last renewal; a Patroni that reacquires a lost key; partial failure of an etcd member.

// event is an action scheduled in virtual time.
type event struct {
	at  time.Duration
	seq uint64
	do  func()
}

// eventQueue is a binary heap of events.
type eventQueue []event

func (q eventQueue) less(i, j int) bool {
	return q[i].at < q[j].at || (q[i].at == q[j].at && q[i].seq < q[j].seq)
}

func (q *eventQueue) push(e event) {
	*q = append(*q, e)
	for i := len(*q) - 1; i > 0; {
		parent := (i - 1) / 2
		if !q.less(i, parent) {
			break
		}
		(*q)[i], (*q)[parent] = (*q)[parent], (*q)[i]
		i = parent
	}
}

func (q *eventQueue) pop() event {
	h := *q
	top, n := h[0], len(h)-1
	h[0] = h[n]
	h[n] = event{}
	*q = h[:n]
	for i := 0; ; {
		least := i
		for c := 2*i + 1; c <= 2*i+2 && c < n; c++ {
			if q.less(c, least) {
				least = c
			}
		}
		if least == i {
			return top
		}
		h[i], h[least] = h[least], h[i]
		i = least
	}
}

// counts holds the statistics of one or more schedules.
type counts struct {
	schedules, events, takeovers, claims, creates, releases, oaths, restarts int
	admissions, promotions, acks, blockedAcks, faults, watched, siteMoves    int
	returns, strictTakeovers, latePromotions                                 int
	earlyTakeovers                                                           int // before the promise expired
}

func (c *counts) add(o counts) {
	c.schedules += o.schedules
	c.events += o.events
	c.takeovers += o.takeovers
	c.claims += o.claims
	c.creates += o.creates
	c.releases += o.releases
	c.oaths += o.oaths
	c.restarts += o.restarts
	c.admissions += o.admissions
	c.promotions += o.promotions
	c.acks += o.acks
	c.blockedAcks += o.blockedAcks
	c.faults += o.faults
	c.earlyTakeovers += o.earlyTakeovers
	c.siteMoves += o.siteMoves
	c.watched += o.watched
	c.latePromotions += o.latePromotions
	c.returns += o.returns
	c.strictTakeovers += o.strictTakeovers
}

// world is a cluster under simulation.
type world struct {
	seed     uint64
	rng      *rand.Rand
	disabled guards

	now   time.Duration
	seq   uint64
	queue eventQueue

	timers        Timers
	hosts         []*host
	data          []*host
	cutLinks      [4][4]bool
	etcd          *etcd // of the newest generation
	faults        []*fault
	failpointHits [numFailpoints]int
	healedAt      time.Duration // when all faults were over
	flakyUntil    time.Duration // etcd is slow and loses answers until then
	lastFlaky,
	lastQuorumLoss time.Duration
	lastOpened *host // the last host to expose a writable PostgreSQL

	branches  []*branch
	lastAcked *branch // of the last commit that was acknowledged
	counts    counts
	violation string // the first invariant that was broken
	tracing   bool
	lines     []string
}

func (w *world) after(d time.Duration, do func()) { w.at(w.now+d, do) }

func (w *world) at(t time.Duration, do func()) {
	w.seq++
	w.queue.push(event{max(t, w.now), w.seq, do})
}

// chance returns true with a probability of p per million.
func (w *world) chance(p int) bool { return w.rng.IntN(1_000_000) < p }

// between returns a random duration from lo to hi.
func (w *world) between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(w.rng.Int64N(int64(hi-lo)))
}

// run processes events until end or an invariant violation.
func (w *world) run(end time.Duration) {
	for w.violation == "" && len(w.queue) > 0 && w.queue[0].at <= end {
		e := w.queue.pop()
		w.now = e.at
		w.counts.events++
		e.do()
	}
}

// The invariants that the simulation checks. The message of a violation starts with the label, such as "I1".
const (
	// Clients reach at most one writable PostgreSQL, and a former primary acknowledges no write once its successor takes writes.
	// The write lease changes hands only while the other owner's gate is closed, and never in a replaced generation.
	invariantOneWriter = "I1"
	// No node takes over from a healthy primary, even after etcd has lost its quorum for a while.
	invariantNoNeedlessFailover = "I2"
	// With synchronous replication, a new primary has every acknowledged commit. In any mode, a primary that was not elected
	// must have the last acknowledged commit to get the write lease. A promotion that ends too late serves no client.
	invariantNoLostCommit = "I3"
	// Only the owner of the write lease is promoted. A new owner is in the active site, and has Patroni's leader key or takes it
	// from the former owner.
	invariantLeaderIsOwner = "I4"
	// The cluster is healthy again within recoveryTimeout after the last fault.
	invariantRecovery = "I5"
	// A gate that was opened for a replica never lets clients reach a writable PostgreSQL.
	invariantReplicaGate = "I6"
	// After the last primary has returned, a promotion reuses neither its timeline nor that of a promotion from before the return.
	invariantUniqueTimeline = "I7"
)

// fail records the violation of an invariant, which ends the run. Only the first violation is kept.
func (w *world) fail(invariant, format string, args ...any) {
	if w.violation == "" {
		w.violation = invariant + ": " + fmt.Sprintf(format, args...)
		w.logf(nil, "BROKEN %s", w.violation)
	}
}

// logf adds to the trace. Callers check w.tracing first where it costs time.
func (w *world) logf(h *host, format string, args ...any) {
	if !w.tracing {
		return
	}
	name := "-"
	if h != nil {
		name = h.name
	}
	w.lines = append(w.lines, fmt.Sprintf("%10.4f %s  %s", w.now.Seconds(), name, fmt.Sprintf(format, args...)))
}

func (w *world) trace(last int) string {
	lines := w.lines
	if last > 0 && len(lines) > last {
		lines = lines[len(lines)-last:]
	}
	return strings.Join(lines, "\n")
}

// host is one machine.
type host struct {
	w    *world
	id   int
	name string
	data bool

	store *etcd // the etcd that the host is a member of

	rate float64
	slew float64       // rate of the kernel's timers relative to the processes' clock
	mono time.Duration // clock reading at the start of the simulation
	wall int64

	up             bool
	net            bool // connected to the other members of etcd
	kern           fence
	heartbeatFence fence
	oldVersion     bool // has no heartbeat support
	heartbeat      heartbeatProc
	pgha           driver
	pat            patroni
	pg             postgres

	lastFault           time.Duration
	activeFaults        int
	kernelFailsUntil    time.Duration
	failsDaemonOnly     bool // all of the daemon's kernel updates fail, but no heartbeat updates
	admittedIncarnation int  // of the PostgreSQL whose promotion was admitted
	open                bool // clients reached a writable PostgreSQL at the last check
}

func (h *host) clock() Instant {
	m := h.mono + time.Duration(float64(h.w.now)*h.rate)
	return Instant{Mono: m, Wall: h.wall + int64(h.kernelTime())}
}

// kernelTime returns the adjusted clock, which drives the kernel's timers and the wall clock.
func (h *host) kernelTime() time.Duration {
	return h.mono + time.Duration(float64(h.w.now)*h.rate*h.slew)
}

// worldDuration converts a duration on the host's clock to simulation time.
func (h *host) worldDuration(d time.Duration) time.Duration {
	return time.Duration(float64(d) / h.rate)
}

// linked reports whether two hosts can reach each other.
func (w *world) linked(a, b *host) bool {
	return a.up && b.up && !w.cutLinks[a.id][b.id] && !w.cutLinks[b.id][a.id]
}

// proc is a simulated process that can be suspended and killed.
type proc struct {
	h           *host
	alive       bool
	incarnation int // incremented at each start and exit
	resumeAt    time.Duration
}

func (p *proc) kill() { p.alive, p.incarnation = false, p.incarnation+1 }

func (p *proc) start() { p.alive, p.incarnation, p.resumeAt = true, p.incarnation+1, 0 }

func (p *proc) running() bool { return p.alive && p.h.w.now >= p.resumeAt }

func (p *proc) pause(d time.Duration) {
	p.resumeAt = max(p.resumeAt, p.h.w.now+d)
	p.h.lastFault = max(p.h.lastFault, p.resumeAt)
}

// after runs do in the process after d, if the process is still alive.
func (p *proc) after(d time.Duration, do func()) {
	inc := p.incarnation
	p.h.w.after(d, func() { p.exec(inc, do) })
}

// exec runs do now, or when the process resumes.
func (p *proc) exec(inc int, do func()) {
	switch {
	case !p.alive || p.incarnation != inc:
	case p.h.w.now < p.resumeAt:
		p.h.w.at(p.resumeAt, func() { p.exec(inc, do) })
	default:
		do()
	}
}

// step passes a failpoint and then runs do, which a fault may delay or prevent.
func (p *proc) step(l failpoint, do func()) {
	inc := p.incarnation
	p.h.w.hitFailpoint(p.h, p, l)
	p.exec(inc, do)
}
