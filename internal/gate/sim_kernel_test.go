package gate

import (
	"errors"
	"time"
)

// This file simulates the gate in a host's kernel, and checks invariants. sim_world_test.go defines them, with their labels I1 to I7.

// fence is a host's nftables state, which is independent of its processes. Clients pass while a set has an element, which expires
// after a timeout, and while the wall clock is before a deadline.
type fence struct {
	mode             Mode          // for which role the gate is open; "" if the set has no element
	until            time.Duration // the element's timeout, in kernel time
	wall             int64         // the deadline on the wall clock
	reset            bool          // a closed gate rejects clients instead of dropping their packets
	requireHeartbeat bool          // clients pass only while the host also has a heartbeat lease
}

// isGateOpen reports whether the kernel lets clients reach PostgreSQL now.
func (h *host) isGateOpen() bool {
	k := &h.kern
	if !h.up || k.mode == "" {
		return false
	}
	if k.requireHeartbeat && !h.hasHeartbeatLease() {
		return false
	}
	checksWallClock := h.w.disabled.enabled(guardWallDeadline) // false only in a mutation test
	if checksWallClock && h.clock().Wall >= k.wall {
		return false
	}
	return h.kernelTime() < k.until
}

// openUntil returns the deadline that a new daemon reads from the kernel, or zero if the element is absent or has expired.
func (h *host) openUntil() Instant {
	left := h.kern.until - h.kernelTime()
	if h.kern.mode == "" || left <= 0 {
		return Instant{}
	}
	return h.clock().Add(left + Margin(left)) // the kernel's timer may run slower than the daemon's clock
}

// setFence writes want to the kernel. computedAt is when the daemon computed the timeout, which may be long ago.
// During a kernel fault, the write is either refused, or takes effect although the daemon gets an error.
func (h *host) setFence(want DesiredState, computedAt time.Duration) error {
	const half = 500_000                       // per million
	const minRemaining = 10 * time.Millisecond // as kernel.MinRemaining: the gate is not opened for a shorter time
	var err error
	if hasKernelFault := h.w.now < h.kernelFailsUntil; hasKernelFault {
		// A fault that spares the heartbeat process refuses all writes of the daemon. Any other fault refuses half of them.
		if h.failsDaemonOnly || h.w.chance(half) {
			return errors.New("refused")
		}
		err = errors.New("no answer")
	}
	if want.Mode == ModeClosed {
		h.kern = fence{reset: want.Reject}
		h.w.checkInvariants()
		return err
	}
	left := (want.Until.Mono - computedAt).Truncate(time.Millisecond)
	if left < minRemaining { // the write lease has all but expired, so the gate closes
		h.kern = fence{reset: h.kern.reset}
		return errors.New("the promise has run out")
	}
	h.kern = fence{mode: want.Mode, until: h.kernelTime() + left, wall: want.Until.Wall, requireHeartbeat: want.RequireHeartbeat}
	h.w.checkInvariants()
	return err
}

// checkInvariants asserts the invariants that must always hold. Only an event can violate them: a kernel write, a PostgreSQL
// becoming writable, or a process or clock change. Between events gates only close.
func (w *world) checkInvariants() {
	var first *host // the first host on which clients can write
	for _, h := range w.data {
		writable := h.pg.state == Primary && h.pg.running() && h.isGateOpen()
		if writable && h.kern.mode != ModeOwner { // the gate was opened while this PostgreSQL was a replica
			w.fail(invariantReplicaGate, "the replica's element lets clients reach the writable PostgreSQL of %s", h.name)
		}
		if writable && first != nil {
			w.fail(invariantOneWriter, "clients reach a writable PostgreSQL on %s and on %s", first.name, h.name)
		}
		if writable {
			first = h
			if !h.open { // clients could not write here at the previous check
				w.lastOpened = h
				w.logf(h, "OPEN: clients reach the primary")
			}
		}
		h.open = writable
	}
}

// checkAck asserts that only the most recently opened primary acknowledges writes.
func (w *world) checkAck(h *host) {
	if w.lastOpened != nil && w.lastOpened != h {
		w.fail(invariantOneWriter, "%s acknowledges a write after %s has begun to take writes", h.name, w.lastOpened.name)
	}
}

// checkCommits asserts, with synchronous replication, that h has every acknowledged commit.
func (w *world) checkCommits(h *host, action string) {
	if !w.etcd.synchronous {
		return
	}
	for _, b := range w.branches {
		if b.acked > b.start && !h.pg.hasWAL(b, b.acked) {
			w.fail(invariantNoLostCommit, "%s %s and lacks acknowledged commits: %d on timeline %d (it has %d on %d)",
				h.name, action, b.acked, b.timeline, h.pg.lsn, h.pg.branch.timeline)
		}
	}
}

// checkTakeoverJustified asserts that the owner of the write lease is not replaced while it is a healthy primary.
func (w *world) checkTakeoverJustified(candidate *host) {
	e := w.etcd
	var old *host
	for _, h := range w.data {
		if h.name == e.rec.Owner {
			old = h
		}
	}
	holdsLeaseAndKey := e.rec.State != Closed && e.leader == old.name
	if !holdsLeaseAndKey || !old.isHealthyPrimary() {
		return
	}
	healthyFor := w.now - max(old.lastFault, w.lastFlaky)
	quorumFor := w.now - w.lastQuorumLoss
	// A healthy owner with a quorum renews within SettleDelay. The allowance is for simulated clocks, which run up to 2% off, and latency.
	renewWindow := w.timers.SettleDelay*103/100 + 50*time.Millisecond
	if healthyFor > renewWindow && quorumFor > renewWindow {
		w.fail(invariantNoNeedlessFailover, "%s takes over from %s, which has been well for %s", candidate.name, old.name, healthyFor)
	}
	// If the owner has been healthy for well over a lease, only a loss of etcd's quorum (its majority) can have kept it from
	// renewing. That must not cause a failover either.
	leaseWindow := e.rec.Promise() + 2*Margin(e.rec.Promise()) + 2*time.Second
	if healthyFor > leaseWindow {
		w.fail(invariantNoNeedlessFailover, "%s takes over from %s, which only missed a majority", candidate.name, old.name)
	}
}

func (h *host) isHealthyPrimary() bool {
	runsPrimary := h.pg.state == Primary && h.pg.running()
	return runsPrimary && h.pgha.running() && h.activeFaults == 0
}
