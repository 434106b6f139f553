package gate

import "time"

// planScenario draws a group of related faults. Each scenario targets a safety rule; its timing is random.
func (w *world) planScenario() {
	t := w.timers.Promise
	span := t + Margin(t)
	add := func(f fault) { w.faults = append(w.faults, &f) }
	begin := w.between(3*time.Second, 12*time.Second)
	// How an owner is lost, with and without its Patroni.
	lossKind := []faultKind{stopPgha, killPgha, stopAll, powerOff, cutHost, cutEtcd, killPostgres, switchover, stopPatroni}[w.rng.IntN(9)]
	outage := w.between(span, span+10*time.Second)
	ownerLoss := fault{kind: lossKind, host: -1, point: -1, at: begin, duration: outage}
	if lossKind == switchover {
		ownerLoss.host = -2
	}
	n := w.rng.IntN(9)
	if w.timers.HeartbeatTTL > 0 && w.chance(400_000) {
		w.planHeartbeatScenario(begin, ownerLoss)
		return
	}
	switch n {
	case 0: // the successor is suspended midway
		add(ownerLoss)
		l := []failpoint{atSendClaim, atSendTakeover, atSendRelease, atAdmit, atPromote, atOaths, atSync, atSendCreate}[w.rng.IntN(8)]
		stop := w.between(0, 3*time.Second)
		if w.chance(500_000) {
			stop = w.between(3*time.Second, 15*time.Second)
		}
		add(fault{kind: stopAtFailpoint, host: -3, point: l, nth: 1 + w.rng.IntN(2), duration: stop})
	case 1: // the owner is suspended between two actions until it is replaced
		l := []failpoint{atSendRenew, atResponse, atDesired, atKernel, atApplied, atProbe}[w.rng.IntN(6)]
		add(fault{kind: stopAtFailpoint, host: -1, point: l, nth: 1 + w.rng.IntN(80), duration: w.between(span, span+3*time.Second)})
		if w.chance(300_000) {
			add(fault{kind: stopPatroni, host: -1, point: -1, at: begin, duration: 10 * time.Second})
		}
	case 2: // no quorum, and some members are unreachable
		d := w.between(span, span+4*time.Second)
		add(fault{kind: loseQuorum, point: -1, at: begin, duration: d})
		add(fault{kind: cutDirect, host: -1, point: -1, at: begin - w.between(0, time.Second), duration: d + 2*time.Second})
		add(fault{kind: cutDirect, host: -1, point: -1, at: begin - w.between(0, time.Second), duration: d + 2*time.Second})
	case 3: // the successor's transaction is lost or late, and its Patroni has restarted by then
		add(ownerLoss)
		l := []failpoint{atSendClaim, atSendTakeover}[w.rng.IntN(2)]
		add(fault{kind: loseResponse, host: -3, point: l, nth: 1})
		back := w.between(0, 300*time.Millisecond)
		if w.chance(400_000) {
			back = sessionTTL + w.between(0, 2*time.Second)
		}
		add(fault{kind: killPatroni, host: -3, point: l, nth: 1, duration: back})
	case 4: // the owner's renewals stall, and the successor misses the changes meanwhile
		maxUnnoticedPause := w.timers.TxnTimeout + 2*w.timers.RenewInterval
		back := span - w.timers.RenewInterval + w.between(0, 400*time.Millisecond)
		stop := maxUnnoticedPause * w.between(70, 95) / 100
		add(fault{kind: stallSends, host: -1, point: atSendRenew, nth: 8 + w.rng.IntN(12), duration: span + 2*time.Second,
			followUp: &fault{kind: stopAll, host: -2, at: back - stop, duration: stop,
				followUp: &fault{kind: cutDirect, host: -1, duration: 10 * time.Second}}})
	case 5: // the owner fails after an extended promise
		f := fault{kind: []faultKind{plannedRestart, changeProfile}[w.rng.IntN(2)], host: -1,
			point: -1, at: begin, duration: w.between(0, 2*time.Second)}
		ownerLoss.at += w.between(0, 6*time.Second)
		if w.chance(500_000) { // near the promise's end
			f.promise = w.between(t, t+10*time.Second)
			ownerLoss.at = begin + f.promise - t + w.between(-500*time.Millisecond, time.Second)
		}
		add(f)
		add(ownerLoss)
	case 7: // an admission is used long after it was granted
		ownerLoss.duration = w.between(span, span+3*time.Second)
		add(ownerLoss)
		w.etcd.synchronous = w.chance(300_000) // the old owner is rarely eligible in synchronous mode
		stop := w.between(span, span+10*time.Second)
		add(fault{kind: stopAtFailpoint, host: -3, point: atPromote, nth: 1, duration: stop})
		add(fault{kind: []faultKind{stopPgha, cutEtcd, cutHost, stallSends}[w.rng.IntN(4)],
			host: -3, point: atPromote, nth: 1, duration: w.between(span, stop)})
	case 8: // an oath outlasts the record's promise and is forgotten
		add(fault{kind: changeProfile, point: -1, at: begin})
		add(fault{kind: cutEtcd, host: -1, point: -1, at: begin + w.between(0, 2*time.Second),
			duration: w.between(span, span+10*time.Second)})
		restartAt := begin + w.between(t/2, 2*t)
		add(fault{kind: killPgha, host: -2, point: -1, at: restartAt, duration: w.between(0, time.Second)})
		if w.chance(500_000) {
			add(fault{kind: stopPgha, host: -1, point: -1,
				at: restartAt + w.between(-500*time.Millisecond, 500*time.Millisecond), duration: outage})
		}
	case 6: // the successor's kernel updates fail
		add(ownerLoss)
		add(fault{kind: failKernel, host: -2, point: -1, at: begin + w.between(0, span), duration: w.between(span, 2*span)})
	}
}

// planHeartbeatScenario draws a scenario for a rule of the heartbeat lease. Failed hosts return late, to expose a gate that stays
// open too long.
func (w *world) planHeartbeatScenario(begin time.Duration, ownerLoss fault) {
	t, c := w.timers.Promise, w.timers.HeartbeatTTL
	span := t + Margin(t)
	add := func(f fault) { w.faults = append(w.faults, &f) }
	// Partition the owner from etcd and from only some of its peers.
	isolateOwner := func(at time.Duration) {
		add(fault{kind: cutEtcd, host: -1, point: -1, at: at, duration: 2 * span})
		for range 1 + w.rng.IntN(3) {
			add(fault{kind: cutDirect, host: -1 - w.rng.IntN(2), point: -1, at: at + w.between(-c, c), duration: w.between(c, 2*span)})
		}
	}
	switch w.rng.IntN(7) {
	case 0: // only the owner fails
		add(ownerLoss)
	case 1: // renewals fail, and only some peers hear the owner
		isolateOwner(begin)
	case 2: // the owner returns just after the revocation, and the takeover is late
		at := begin + w.between(0, HeartbeatInterval)
		add(fault{kind: stopAll, host: -1, point: -1, at: at, duration: w.between(c, c*3/2),
			followUp: &fault{kind: stallSends, host: -1, at: 0, duration: span}})
		l := []failpoint{atSendTakeover, atSendTakeover, atHeartbeatReply, atResponse}[w.rng.IntN(4)]
		add(fault{kind: stopAtFailpoint, host: -3, point: l, nth: 1, duration: w.between(0, c)})
		if w.chance(700_000) { // a peer forgets its revocation
			add(fault{kind: killHeartbeat, host: len(w.hosts) - 1, point: -1,
				at: at + w.between(c*6/10, c*5/4), duration: w.between(0, c/4)})
		}
	case 3: // the owner fails after requesting a promise without heartbeats
		add(fault{kind: []faultKind{plannedRestart, changeProfile}[w.rng.IntN(2)], host: -1, point: -1,
			at: begin, duration: w.between(0, time.Second), promise: w.between(t, 4*t)})
		add(fault{kind: []faultKind{stallSends, cutHost, cutEtcd, failKernel}[w.rng.IntN(4)], host: -1, point: -1,
			at: begin + w.between(-200*time.Millisecond, 4*time.Second), duration: w.between(span, 2*span)})
		if w.chance(500_000) {
			add(fault{kind: cutHost, host: -1, point: -1, at: begin + w.between(0, 6*time.Second), duration: w.between(span, 2*span)})
		}
	case 4: // the peer list changes, but the owner's heartbeat process is not told
		for _, h := range w.hosts {
			h.heartbeat.dropPeerPeriod = 2
		}
		add(fault{kind: delayHeartbeatConfig, host: -1, point: -1, at: begin, duration: span})
		isolateOwner(begin + w.between(0, 2*time.Second))
	case 5: // the owner's kernel updates fail, and then it is partitioned
		for _, h := range w.hosts {
			h.heartbeat.dropPeerPeriod = 2
		}
		at := begin + w.between(c/2, 3*c)
		add(fault{kind: failKernel, host: -1, point: -1, at: begin, duration: span})
		add(fault{kind: cutHost, host: -1, point: -1, at: at, duration: 2 * span})
	case 6: // a new daemon that cannot probe PostgreSQL leaves the kernel unchanged and is partitioned
		add(fault{kind: plannedRestart, host: -1, point: -1, at: begin, duration: w.between(0, time.Second), promise: w.between(2*t, 6*t)})
		add(fault{kind: stopPostgres, host: -1, point: -1, at: begin + w.between(0, c), duration: w.between(c, span)})
		add(fault{kind: cutHost, host: -1, point: -1, at: begin + w.between(c, 2*t), duration: 2 * span})
	}
}
