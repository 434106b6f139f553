package gatekeeper

import (
	"time"

	"pgha/internal/base/tick"
	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

// promotionProbeInterval is short because clients wait during a promotion, which takes 100 to 200 ms.
const promotionProbeInterval = 10 * time.Millisecond

// NextProbeDelay returns the delay before the next PostgreSQL probe. It uses p and the gate's status to determine whether the
// node is idle.
func (k *Keeper) NextProbeDelay(p postgres.Probe) time.Duration {
	s := k.Status()
	sample := node.Sample{
		Owner: s.Owner, Epoch: s.Epoch, State: s.State, Leader: s.Leader, Late: !s.Quorum || s.Silent > s.Promise/2,
		Kind: p.Kind, PID: p.PID, Following: p.Streaming, Position: max(p.WriteLSN, p.ReceivedLSN), CommitsWaiting: p.SyncWaiting > 0,
		Unreachable: k.n.Peers.UnreachableCount(),
	}
	for _, r := range p.Replicas {
		if r.State == "streaming" {
			sample.Standbys = append(sample.Standbys, r.Name)
		}
	}
	k.n.Pacer.Observe(sample)
	if s.Self && s.State == gate.Promoting && p.Kind == postgres.Recovery {
		return promotionProbeInterval
	}
	if k.stalled.Load() {
		return stallProbeInterval
	}
	interval := k.n.Pacer.Interval(node.PostgresPollInterval)
	if interval == node.PostgresPollInterval.Idle() {
		return tick.Within(interval) // shares its wakeup with the router and the jobs
	}
	return interval
}

// speedUpPolling switches the node to fast polling, starting with a PostgreSQL probe.
func (k *Keeper) speedUpPolling() {
	k.n.Pacer.MarkActive()
	k.deps.Watcher.TriggerProbe()
}
