package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/tick"
	"pgha/internal/gate"
	"pgha/internal/pg/postgres"
)

// Nodes poll less often while the cluster is idle. This file alone defines idleness and the intervals.

// PollInterval holds the intervals of a periodic check for an active and an idle cluster.
type PollInterval struct {
	active, idle   time.Duration
	activeOnWrites bool // commits also count as activity
}

// Active returns the interval for an active cluster.
func (i PollInterval) Active() time.Duration { return i.active }

// Idle returns the interval while the cluster is idle.
func (i PollInterval) Idle() time.Duration { return i.idle }

// Intervals of the checks that slow down while the cluster is idle.
var (
	// PostgresPollInterval paces polls of the local PostgreSQL. Each costs two queries and wakes a dozen consumers. An exit is
	// detected without polling.
	PostgresPollInterval = PollInterval{active: 100 * time.Millisecond, idle: 250 * time.Millisecond, activeOnWrites: true}
	// LivenessInterval paces probes of Patroni's main loop.
	LivenessInterval = PollInterval{active: time.Second, idle: 3 * time.Second}
	// ReportInterval paces the exchange of reports between members.
	ReportInterval = PollInterval{active: 2 * time.Second, idle: 4 * time.Second}
	// ReconcileInterval paces reconcile passes. Any change of the cluster state also triggers a pass.
	ReconcileInterval = PollInterval{active: 2 * time.Second, idle: 4 * time.Second}
	// MarkExchangeInterval paces the exchange of disk marks between members. Each costs a disk write. An exchange is also due
	// when PostgreSQL has written.
	MarkExchangeInterval = PollInterval{active: 3 * time.Second, idle: 15 * time.Second}
	// SocketScanInterval paces the scan that sets timeouts on new connections between etcd members.
	SocketScanInterval = PollInterval{active: time.Second, idle: 10 * time.Second}
)

const (
	// idleDelay is the time without activity after which the cluster is idle.
	idleDelay = 30 * time.Second
	// writeIdleDelay is how long a commit counts as activity.
	writeIdleDelay = 2 * time.Second
)

// Sample is a node's view of the cluster at one instant.
type Sample struct {
	Owner  string // gate owner
	Epoch  uint64
	State  gate.State
	Leader string // holder of Patroni's leader key
	Late   bool   // the lease renewal is overdue, or etcd has no quorum

	// The local PostgreSQL; zero on a witness.
	Kind           postgres.Kind
	PID            int
	Following      bool     // replicating from a primary
	Standbys       []string // replicating from this node
	Position       uint64   // WAL position
	CommitsWaiting bool     // commits wait for a standby

	Unreachable int // members that did not answer the last request
}

// activity describes the change between two samples or an ongoing fault. It returns "" if there is neither.
func activity(prev, cur Sample) string {
	switch {
	case cur.Owner != prev.Owner || cur.Epoch != prev.Epoch || cur.State != prev.State:
		return "the write lease has a new holder or state"
	case cur.Leader != prev.Leader:
		return "Patroni's leader key has changed"
	case cur.Late:
		return "the primary or etcd is unresponsive"
	case cur.Kind != prev.Kind || cur.PID != prev.PID:
		return "PostgreSQL's state has changed"
	case cur.Kind != "" && cur.Kind != postgres.Primary && !(cur.Kind == postgres.Recovery && cur.Following):
		return "PostgreSQL is neither a primary nor a streaming replica"
	case slices.ContainsFunc(prev.Standbys, func(s string) bool { return !slices.Contains(cur.Standbys, s) }):
		return "a replica has disconnected"
	case cur.Unreachable > 0:
		return "a member does not answer"
	}
	return ""
}

// hasWrites reports whether commits occurred or are waiting for a standby. The loss of a standby must be detected as soon as it
// blocks a client.
func hasWrites(prev, cur Sample) bool { return cur.Position != prev.Position || cur.CommitsWaiting }

// Pacer tracks whether the cluster is idle and selects polling intervals accordingly. It is safe for concurrent use.
type Pacer struct {
	// OnIdleChange is called when the cluster becomes idle or active. It must be set before first use and must not call the Pacer.
	OnIdleChange func(idle bool)

	mu           sync.Mutex
	last         Sample
	lastActivity time.Time
	lastWrite    time.Time
	idle         bool // as last passed to OnIdleChange
}

// Observe records the current sample.
func (p *Pacer) Observe(s Sample) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if activity(p.last, s) != "" {
		p.lastActivity = now
	}
	if hasWrites(p.last, s) {
		p.lastWrite = now
	}
	p.last = s
	p.notify()
}

func (p *Pacer) notify() {
	idle := time.Since(p.lastActivity) >= idleDelay
	if idle != p.idle && p.OnIdleChange != nil {
		p.OnIdleChange(idle)
	}
	p.idle = idle
}

// MarkActive records current or imminent activity.
func (p *Pacer) MarkActive() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastActivity = time.Now()
	p.notify()
}

// Interval returns the interval that currently applies to i.
func (p *Pacer) Interval(i PollInterval) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return i.choose(time.Since(p.lastActivity), time.Since(p.lastWrite))
}

func (i PollInterval) choose(sinceActivity, sinceWrite time.Duration) time.Duration {
	if sinceActivity < idleDelay || i.activeOnWrites && sinceWrite < writeIdleDelay {
		return i.active
	}
	return i.idle
}

// IsDue reports whether a check that ran at last is due again. Callers wake at the active interval, so they speed up as soon as
// activity resumes.
func (p *Pacer) IsDue(i PollInterval, last time.Time) bool {
	return time.Since(last) > p.Interval(i)-i.active/2
}

// WaitTick waits for the next tick of poll and returns false if ctx is done first. Ticks coincide on all nodes, as far as their
// clocks agree. New activity shortens a wait in progress.
func (p *Pacer) WaitTick(ctx context.Context, interval PollInterval) bool {
	for {
		now := time.Now()
		next := tick.Next(now, interval.active)
		if !poll.Sleep(ctx, next.Sub(now)) {
			return false
		}
		if next.Truncate(interval.idle).Equal(next) || p.Interval(interval) == interval.active {
			return true
		}
	}
}

// WaitTick waits for the next tick of period, aligned with other periodic work. It returns false if ctx is done first.
func WaitTick(ctx context.Context, period time.Duration) bool {
	return poll.Sleep(ctx, tick.Until(period))
}
