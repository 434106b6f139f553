package gate

import "time"

// failpoint identifies a point between two actions of a process at which a fault can be injected.
type failpoint int

const (
	noFailpoint failpoint = iota // the fault is injected at its time
	atDesired
	atKernel
	atApplied
	atResponse
	atProbe
	atOaths
	atAdmit
	atPromote
	atPatroni
	atSync
	atHeartbeatRequest
	atHeartbeatReply
	atHeartbeatApply
	atSend // a read; the other transaction kinds follow
	atSendRenew
	atSendCreate
	atSendClaim
	atSendTakeover
	atSendRelease
	numFailpoints
)

type faultKind int

const (
	stopPgha faultKind = iota
	killPgha
	stopAll
	powerOff
	cutHost
	cutEtcd
	cutDirect
	loseQuorum
	slowEtcd
	stopPatroni
	killPatroni
	killPostgres
	stopPostgres
	plannedRestart
	changeProfile
	switchover
	operatorPause
	setClock
	failKernel
	restartPostgres
	killHeartbeat
	stopHeartbeat
	delayHeartbeatConfig
	stopAtFailpoint // suspends the process that hit the failpoint
	stallSends      // the gate sends no transactions
	loseResponse    // of the transaction that is about to be sent
	numFaultKinds
)

var faultNames = [numFaultKinds]string{"stop pgha", "kill pgha", "stop all processes", "power off", "cut host", "cut from etcd",
	"cut direct link", "lose quorum", "slow etcd", "stop Patroni", "kill Patroni", "kill PostgreSQL", "stop PostgreSQL",
	"planned restart", "profile", "switchover", "operator's pause", "set clock", "kernel refuses", "restart PostgreSQL",
	"kill the heart", "stop the heart", "the heart hears no orders",
	"stop the process", "stall", "lose the answer"}

// A fault can name its host by the role that it has at the injection.
const (
	theOwner = -1 - iota
	anotherDataNode
	hostAtFailpoint
)

// fault is a failure injected at a given time or at the nth hit of a failpoint.
type fault struct {
	kind     faultKind
	host     int // an index of world.hosts, or one of the roles above
	at       time.Duration
	point    failpoint
	nth      int
	duration time.Duration
	promise  time.Duration // of a planned restart; 0 = any
	done     bool
	followUp *fault // injected at the same time or shortly after
}

func (w *world) addFault(f fault) { w.faults = append(w.faults, &f) }

// oneOf draws one of the choices.
func oneOf[T any](w *world, choices ...T) T { return choices[w.rng.IntN(len(choices))] }

// horizon is the latest start time of a fault.
const horizon = 16 * time.Second

// planFaults draws the random faults of a schedule.
func (w *world) planFaults() {
	if w.seed%20 == 13 && w.seed < firstLosslessSeed { // chosen without the random generator, so that the other seeds keep their schedules
		w.planDiskRollback()
		return
	}
	n := w.rng.IntN(7)
	if isLosslessSeed(w.seed) {
		w.planLosslessScenario()
		n = w.rng.IntN(3)
	} else if w.chance(400_000) {
		w.planScenario()
		n = w.rng.IntN(3)
	}
	var last *fault
	for range n {
		f := &fault{kind: faultKind(w.rng.IntN(int(numFaultKinds))), duration: w.between(0, 3*time.Second)}
		if w.chance(400_000) {
			f.duration = w.between(w.timers.Promise, w.timers.Promise+3*time.Second)
		} else if w.chance(400_000) {
			f.duration = w.between(2*time.Second, 12*time.Second)
		}
		if w.chance(250_000) { // the faults that matter most
			f.kind = oneOf(w, stopPgha, killPgha, stopAll, cutHost, cutEtcd, loseQuorum)
		}
		switch w.rng.IntN(10) {
		case 0, 1, 2, 3, 4:
			f.host = theOwner
		case 5, 6, 7:
			f.host = anotherDataNode
		default:
			f.host = w.rng.IntN(len(w.hosts))
		}
		if last != nil && w.chance(450_000) {
			f.at = w.between(0, 1500*time.Millisecond)
			if w.chance(300_000) {
				f.at = w.between(0, 6*time.Second)
			}
			last.followUp, last = f, f
			continue
		}
		f.at = w.between(500*time.Millisecond, horizon)
		if w.chance(450_000) {
			f.point, f.nth = atDesired+failpoint(w.rng.IntN(int(numFailpoints-atDesired))), 1+w.rng.IntN(3)
			if f.point < atSendCreate && f.point != atAdmit && f.point != atPromote && f.point != atSync && f.point != atOaths {
				f.nth = 1 + w.rng.IntN(150)
			}
			if w.chance(700_000) {
				f.host = hostAtFailpoint
			}
			if w.chance(300_000) {
				f.kind = stopAtFailpoint
			}
		}
		w.faults, last = append(w.faults, f), f
	}
	for _, f := range w.faults {
		if f.point == noFailpoint {
			w.at(f.at, func() { w.inject(f, nil) })
		}
	}
}

func (w *world) hitFailpoint(h *host, p *proc, l failpoint) {
	w.failpointHits[l]++
	if w.healedAt != 0 {
		return
	}
	for _, f := range w.faults {
		if f.point != l || f.done || w.failpointHits[l] < f.nth {
			continue
		}
		if f.kind == stopAtFailpoint && f.host == theOwner && w.pickHost(f, h) != h {
			continue
		}
		if f.kind == stopAtFailpoint {
			p.pause(f.duration)
		}
		w.inject(f, h)
	}
}

func (w *world) pickHost(f *fault, current *host) *host {
	owner := w.data[0]
	if r := w.etcd.rec; r != nil {
		for _, h := range w.data {
			if h.name == r.Owner {
				owner = h
			}
		}
	}
	switch f.host {
	case hostAtFailpoint:
		if current != nil {
			return current
		}
		return owner
	case anotherDataNode:
		return w.data[(owner.id+1+w.rng.IntN(len(w.data)-1))%len(w.data)]
	case theOwner:
		return owner
	}
	return w.hosts[f.host]
}

func (w *world) inject(f *fault, current *host) {
	if f.done || w.healedAt != 0 {
		return
	}
	f.done = true
	h := w.pickHost(f, current)
	w.counts.faults++
	w.logf(h, "FAULT: %s for %s", faultNames[f.kind], f.duration)
	if f.followUp != nil {
		w.after(f.followUp.at, func() { w.inject(f.followUp, current) })
	}
	if f.kind != cutDirect && f.kind != loseQuorum && f.kind != slowEtcd {
		h.activeFaults++
		w.after(f.duration, func() {
			h.activeFaults--
			h.lastFault = max(h.lastFault, w.now)
		})
	}
	w.applyFault(f, h)
}

func (w *world) applyFault(f *fault, h *host) {
	e := w.etcd
	switch f.kind {
	case stopPgha:
		h.pgha.pause(f.duration)
	case stallSends:
		h.pgha.stalledUntil = w.now + f.duration
	case loseResponse:
		h.pgha.dropNextResponse = true
	case killPgha:
		h.pgha.crash(f.duration)
	case cutHost, cutEtcd:
		h.partition(f.kind == cutHost, f.duration)
	case cutDirect:
		o := w.hosts[(h.id+1+w.rng.IntN(len(w.hosts)-1))%len(w.hosts)]
		w.cutLinks[h.id][o.id] = true
		w.after(f.duration, func() { w.cutLinks[h.id][o.id] = false })
	case loseQuorum:
		e.noQuorumUntil = max(e.noQuorumUntil, w.now+f.duration)
		e.checkLeader()
	case slowEtcd:
		w.flakyUntil = max(w.flakyUntil, w.now+f.duration)
		w.lastFlaky = w.flakyUntil + time.Second
	case changeProfile:
		t := TimersFor([]string{"fast", "steady", "wide", "instant"}[w.rng.IntN(4)])
		w.timers = t
		for _, o := range w.data { // each node switches after its own delay, and never back to an older profile
			w.after(w.between(0, 2*time.Second), func() {
				if o.pgha.alive {
					o.pgha.after(0, func() { o.pgha.m.SetTimers(o.timers()) })
				}
			})
		}
		w.lastFlaky = w.now + 8*time.Second
	case operatorPause:
		e.rev++
		e.paused, e.configRev = true, e.rev
		w.after(f.duration, w.unpause)
	case setClock:
		step := int64(w.between(-2*time.Hour, 2*time.Hour))
		if w.chance(500_000) {
			step /= 1000
		}
		if !h.pgha.inLoop { // not while a write to the kernel is in progress
			h.wall += step
			w.checkInvariants()
		}
	case killHeartbeat:
		h.heartbeat.crash(min(f.duration, 2*time.Second))
	case stopHeartbeat:
		h.heartbeat.pause(f.duration)
	case delayHeartbeatConfig:
		h.heartbeat.configDelayedUntil = w.now + f.duration
	case failKernel:
		h.kernelFailsUntil, h.failsDaemonOnly = max(h.kernelFailsUntil, w.now+f.duration), w.chance(500_000)
	default:
		if h.data {
			w.applyDataNodeFault(f, h)
		} else if f.kind == powerOff {
			h.powerOff(f.duration)
		}
	}
}

func (w *world) applyDataNodeFault(f *fault, h *host) {
	pg := &h.pg
	switch f.kind {
	case stopAll:
		h.pgha.pause(f.duration)
		h.heartbeat.pause(f.duration)
		h.pat.pause(f.duration)
		h.stopPostgres(f.duration)
	case stopPostgres:
		h.stopPostgres(2 * f.duration)
	case powerOff:
		h.powerOff(f.duration)
	case stopPatroni:
		h.pat.pause(2 * f.duration)
	case killPatroni:
		h.pat.crash(f.duration)
	case killPostgres:
		if pg.alive {
			pg.stop()
		}
	case restartPostgres:
		if pg.state == Primary && pg.running() && !h.pat.busy {
			pg.restarting = true
			pg.stop()
			w.after(w.between(100*time.Millisecond, 2*time.Second), func() { pg.restarting = false })
		}
	case plannedRestart:
		promise := f.promise
		if promise == 0 {
			promise = w.between(3*time.Second, 30*time.Second)
		}
		h.pgha.restart(promise, f.duration)
	case switchover:
		w.switchover(h)
	}
}

// switchover simulates an operator's switchover through Patroni.
func (w *world) switchover(h *host) {
	e := w.etcd
	if e.leader == "" || e.leader == h.name || e.paused || h.isRemote() || h.store != e {
		return
	}
	for _, o := range w.data {
		if o.name != e.leader || !o.pat.running() || !e.reachable(o) || o.pg.state != Primary || h.pg.source() != &o.pg {
			continue
		}
		e.target = h.name
		o.pat.after(w.between(0, time.Second), func() {
			if o.pg.state != Primary || !o.pg.running() || e.leader != o.name {
				e.target = ""
				return
			}
			h.pg.stream() // the shutdown checkpoint
			w.logf(o, "Patroni hands over to %s", e.target)
			o.pat.demote(true)
			o.pat.after(500*time.Millisecond, func() {
				if e.reachable(o) && e.leader == o.name {
					e.setLeader("", 0)
				}
			})
		})
		w.after(15*time.Second, func() { e.target = "" })
	}
}

func (w *world) unpause() {
	if e := w.etcd; e.paused {
		e.rev++
		e.paused, e.configRev = false, e.rev
	}
}

func (h *host) stopPostgres(d time.Duration) {
	if !h.pg.alive {
		return
	}
	if h.pg.running() {
		h.pg.hungAt = h.clock().Mono
	}
	h.pg.pause(d)
	h.w.at(h.pg.resumeAt, h.w.checkInvariants)
	h.w.checkInvariants()
}

func (h *host) partition(direct bool, d time.Duration) {
	w := h.w
	h.net = false
	if direct {
		for i := range w.hosts {
			w.cutLinks[h.id][i] = true
		}
	}
	h.store.checkLeader()
	w.after(d, func() {
		h.net = true
		if direct {
			for i := range w.hosts {
				w.cutLinks[h.id][i] = false
			}
		}
	})
}

// powerOff kills all processes on the host, which reboots with the gate closed.
func (h *host) powerOff(d time.Duration) {
	if !h.up {
		return
	}
	w := h.w
	h.up = false
	h.pgha.kill()
	h.heartbeat.kill()
	h.pat.kill()
	h.pg.kill()
	h.pg.pending, h.pg.state = nil, Gone
	h.kern, h.heartbeatFence = fence{}, fence{}
	w.checkInvariants()
	h.store.checkLeader()
	h.lastFault = max(h.lastFault, w.now+d+2*time.Second)
	w.after(d+w.between(time.Second, 5*time.Second), func() {
		h.up = true
		h.pgha.boot()
		h.heartbeat.boot()
		if h.data {
			h.pat.boot()
		}
	})
}
