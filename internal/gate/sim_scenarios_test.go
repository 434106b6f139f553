package gate

import "time"

// scenario plans a group of related faults that targets one safety rule. Its timing is random.
type scenario struct {
	*world
	promise      time.Duration
	takeoverWait time.Duration // the promise and its margin
	heartbeatTTL time.Duration
	begin        time.Duration
	ownerLoss    fault // one way to lose the owner, with or without its Patroni
}

// planScenario draws a scenario. A change to the order of the draws or of the choices gives each seed another schedule.
func (w *world) planScenario() {
	s := scenario{world: w, promise: w.timers.Promise, heartbeatTTL: w.timers.HeartbeatTTL}
	s.takeoverWait = s.promise + Margin(s.promise)
	s.begin = w.between(3*time.Second, 12*time.Second)
	kind := oneOf(w, stopPgha, killPgha, stopAll, powerOff, cutHost, cutEtcd, killPostgres, switchover, stopPatroni)
	s.ownerLoss = fault{kind: kind, host: theOwner, at: s.begin, duration: w.between(s.takeoverWait, s.takeoverWait+10*time.Second)}
	if kind == switchover {
		s.ownerLoss.host = anotherDataNode
	}
	plan := oneOf(w, s.suspendSuccessor, s.suspendOwner, s.loseQuorumAndPeers, s.loseTakeover,
		s.stallRenewals, s.loseOwnerAfterLongPromise, s.failSuccessorKernel, s.useAdmissionLate, s.forgetOath)
	if s.heartbeatTTL > 0 && w.chance(400_000) {
		plan = oneOf(w, s.loseOwner, s.isolateOwner, s.returnAfterRevocation, s.loseOwnerWithoutHeartbeats,
			s.changePeersUnheard, s.failOwnerKernel, s.restartWithoutProbe)
	}
	plan()
}

// The successor is suspended midway.
func (s *scenario) suspendSuccessor() {
	s.addFault(s.ownerLoss)
	point := oneOf(s.world, atSendClaim, atSendTakeover, atSendRelease, atAdmit, atPromote, atOaths, atSync, atSendCreate)
	stop := s.between(0, 3*time.Second)
	if s.chance(500_000) {
		stop = s.between(3*time.Second, 15*time.Second)
	}
	s.addFault(fault{kind: stopAtFailpoint, host: hostAtFailpoint, point: point, nth: 1 + s.rng.IntN(2), duration: stop})
}

// The owner is suspended between two actions until it is replaced.
func (s *scenario) suspendOwner() {
	point := oneOf(s.world, atSendRenew, atResponse, atDesired, atKernel, atApplied, atProbe)
	s.addFault(fault{kind: stopAtFailpoint, host: theOwner, point: point, nth: 1 + s.rng.IntN(80),
		duration: s.between(s.takeoverWait, s.takeoverWait+3*time.Second)})
	if s.chance(300_000) {
		s.addFault(fault{kind: stopPatroni, host: theOwner, at: s.begin, duration: 10 * time.Second})
	}
}

// No quorum, and some members are unreachable.
func (s *scenario) loseQuorumAndPeers() {
	duration := s.between(s.takeoverWait, s.takeoverWait+4*time.Second)
	s.addFault(fault{kind: loseQuorum, at: s.begin, duration: duration})
	s.addFault(fault{kind: cutDirect, host: theOwner, at: s.begin - s.between(0, time.Second), duration: duration + 2*time.Second})
	s.addFault(fault{kind: cutDirect, host: theOwner, at: s.begin - s.between(0, time.Second), duration: duration + 2*time.Second})
}

// The successor's transaction is lost or late, and its Patroni has restarted by then.
func (s *scenario) loseTakeover() {
	s.addFault(s.ownerLoss)
	point := oneOf(s.world, atSendClaim, atSendTakeover)
	s.addFault(fault{kind: loseResponse, host: hostAtFailpoint, point: point, nth: 1})
	back := s.between(0, 300*time.Millisecond)
	if s.chance(400_000) {
		back = sessionTTL + s.between(0, 2*time.Second)
	}
	s.addFault(fault{kind: killPatroni, host: hostAtFailpoint, point: point, nth: 1, duration: back})
}

// The owner's renewals stall, and the successor misses the changes meanwhile.
func (s *scenario) stallRenewals() {
	maxUnnoticedPause := s.timers.TxnTimeout + 2*s.timers.RenewInterval
	back := s.takeoverWait - s.timers.RenewInterval + s.between(0, 400*time.Millisecond)
	stop := maxUnnoticedPause * s.between(70, 95) / 100
	s.addFault(fault{kind: stallSends, host: theOwner, point: atSendRenew, nth: 8 + s.rng.IntN(12),
		duration: s.takeoverWait + 2*time.Second,
		followUp: &fault{kind: stopAll, host: anotherDataNode, at: back - stop, duration: stop,
			followUp: &fault{kind: cutDirect, host: theOwner, duration: 10 * time.Second}}})
}

// The owner fails after an extended promise.
func (s *scenario) loseOwnerAfterLongPromise() {
	f := fault{kind: oneOf(s.world, plannedRestart, changeProfile), host: theOwner,
		at: s.begin, duration: s.between(0, 2*time.Second)}
	s.ownerLoss.at += s.between(0, 6*time.Second)
	if s.chance(500_000) { // near the promise's end
		f.promise = s.between(s.promise, s.promise+10*time.Second)
		s.ownerLoss.at = s.begin + f.promise - s.promise + s.between(-500*time.Millisecond, time.Second)
	}
	s.addFault(f)
	s.addFault(s.ownerLoss)
}

// The successor's kernel updates fail.
func (s *scenario) failSuccessorKernel() {
	s.addFault(s.ownerLoss)
	s.addFault(fault{kind: failKernel, host: anotherDataNode, at: s.begin + s.between(0, s.takeoverWait),
		duration: s.between(s.takeoverWait, 2*s.takeoverWait)})
}

// An admission is used long after it was granted.
func (s *scenario) useAdmissionLate() {
	s.ownerLoss.duration = s.between(s.takeoverWait, s.takeoverWait+3*time.Second)
	s.addFault(s.ownerLoss)
	s.etcd.synchronous = s.chance(300_000) // the old owner is rarely eligible in synchronous mode
	stop := s.between(s.takeoverWait, s.takeoverWait+10*time.Second)
	s.addFault(fault{kind: stopAtFailpoint, host: hostAtFailpoint, point: atPromote, nth: 1, duration: stop})
	s.addFault(fault{kind: oneOf(s.world, stopPgha, cutEtcd, cutHost, stallSends),
		host: hostAtFailpoint, point: atPromote, nth: 1, duration: s.between(s.takeoverWait, stop)})
}

// An oath outlasts the record's promise and is forgotten.
func (s *scenario) forgetOath() {
	s.addFault(fault{kind: changeProfile, at: s.begin})
	s.addFault(fault{kind: cutEtcd, host: theOwner, at: s.begin + s.between(0, 2*time.Second),
		duration: s.between(s.takeoverWait, s.takeoverWait+10*time.Second)})
	restartAt := s.begin + s.between(s.promise/2, 2*s.promise)
	s.addFault(fault{kind: killPgha, host: anotherDataNode, at: restartAt, duration: s.between(0, time.Second)})
	if s.chance(500_000) {
		s.addFault(fault{kind: stopPgha, host: theOwner,
			at: restartAt + s.between(-500*time.Millisecond, 500*time.Millisecond), duration: s.ownerLoss.duration})
	}
}

// The remaining scenarios target the heartbeat lease. Failed hosts return late, to expose a gate that stays open too long.

// isolateOwnerAt partitions the owner from etcd and from only some of its peers.
func (s *scenario) isolateOwnerAt(at time.Duration) {
	s.addFault(fault{kind: cutEtcd, host: theOwner, at: at, duration: 2 * s.takeoverWait})
	for range 1 + s.rng.IntN(3) {
		s.addFault(fault{kind: cutDirect, host: oneOf(s.world, theOwner, anotherDataNode),
			at: at + s.between(-s.heartbeatTTL, s.heartbeatTTL), duration: s.between(s.heartbeatTTL, 2*s.takeoverWait)})
	}
}

// Only the owner fails.
func (s *scenario) loseOwner() {
	s.addFault(s.ownerLoss)
}

// Renewals fail, and only some peers hear the owner.
func (s *scenario) isolateOwner() {
	s.isolateOwnerAt(s.begin)
}

// The owner returns just after the revocation, and the takeover is late.
func (s *scenario) returnAfterRevocation() {
	at := s.begin + s.between(0, HeartbeatInterval)
	s.addFault(fault{kind: stopAll, host: theOwner, at: at, duration: s.between(s.heartbeatTTL, s.heartbeatTTL*3/2),
		followUp: &fault{kind: stallSends, host: theOwner, at: 0, duration: s.takeoverWait}})
	point := oneOf(s.world, atSendTakeover, atSendTakeover, atHeartbeatReply, atResponse)
	s.addFault(fault{kind: stopAtFailpoint, host: hostAtFailpoint, point: point, nth: 1, duration: s.between(0, s.heartbeatTTL)})
	if s.chance(700_000) { // a peer forgets its revocation
		s.addFault(fault{kind: killHeartbeat, host: len(s.hosts) - 1,
			at: at + s.between(s.heartbeatTTL*6/10, s.heartbeatTTL*5/4), duration: s.between(0, s.heartbeatTTL/4)})
	}
}

// The owner fails after requesting a promise without heartbeats.
func (s *scenario) loseOwnerWithoutHeartbeats() {
	s.addFault(fault{kind: oneOf(s.world, plannedRestart, changeProfile), host: theOwner,
		at: s.begin, duration: s.between(0, time.Second), promise: s.between(s.promise, 4*s.promise)})
	s.addFault(fault{kind: oneOf(s.world, stallSends, cutHost, cutEtcd, failKernel), host: theOwner,
		at: s.begin + s.between(-200*time.Millisecond, 4*time.Second), duration: s.between(s.takeoverWait, 2*s.takeoverWait)})
	if s.chance(500_000) {
		s.addFault(fault{kind: cutHost, host: theOwner, at: s.begin + s.between(0, 6*time.Second),
			duration: s.between(s.takeoverWait, 2*s.takeoverWait)})
	}
}

// The peer list changes, but the owner's heartbeat process is not told.
func (s *scenario) changePeersUnheard() {
	for _, h := range s.hosts {
		h.heartbeat.dropPeerPeriod = 2
	}
	s.addFault(fault{kind: delayHeartbeatConfig, host: theOwner, at: s.begin, duration: s.takeoverWait})
	s.isolateOwnerAt(s.begin + s.between(0, 2*time.Second))
}

// The owner's kernel updates fail, and then it is partitioned.
func (s *scenario) failOwnerKernel() {
	for _, h := range s.hosts {
		h.heartbeat.dropPeerPeriod = 2
	}
	at := s.begin + s.between(s.heartbeatTTL/2, 3*s.heartbeatTTL)
	s.addFault(fault{kind: failKernel, host: theOwner, at: s.begin, duration: s.takeoverWait})
	s.addFault(fault{kind: cutHost, host: theOwner, at: at, duration: 2 * s.takeoverWait})
}

// A new daemon that cannot probe PostgreSQL leaves the kernel unchanged and is partitioned.
func (s *scenario) restartWithoutProbe() {
	s.addFault(fault{kind: plannedRestart, host: theOwner, at: s.begin,
		duration: s.between(0, time.Second), promise: s.between(2*s.promise, 6*s.promise)})
	s.addFault(fault{kind: stopPostgres, host: theOwner, at: s.begin + s.between(0, s.heartbeatTTL),
		duration: s.between(s.heartbeatTTL, s.takeoverWait)})
	s.addFault(fault{kind: cutHost, host: theOwner, at: s.begin + s.between(s.heartbeatTTL, 2*s.promise), duration: 2 * s.takeoverWait})
}
