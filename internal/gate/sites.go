package gate

import (
	"context"
	"errors"
	"slices"
	"time"
)

// A site move replaces the etcd cluster that holds the record. The rules in this file keep the old cluster from choosing an owner
// afterwards: the owner "seals" the record there, with a promise that never expires (docs/design/fencing.md).

// SealedPromise is the promise of a sealed record. No candidate outlasts it.
const SealedPromise = 100 * 365 * 24 * time.Hour

const reasonSuperseded = "the cluster has a new generation, which this node has not joined yet"

// IsSealed reports whether the owner has announced that it continues in another etcd cluster.
func (r Record) IsSealed() bool { return r.Promise() >= SealedPromise && r.HeartbeatMS == 0 }

// validityText explains the wait for a write lease that expires after left.
func (r Record) validityText(left time.Duration) string {
	if r.IsSealed() {
		return r.Owner + " has sealed its write lease for a site move"
	}
	return "the write lease of " + r.Owner + " may still be valid for " + left.Round(time.Millisecond).String()
}

// isBarredBySite reports whether this node must leave promotions to the active site. A remote node enters the sync key only in
// a planned site move. If the primary fails then, no other node has all commits.
func isBarredBySite(o observation) bool {
	v := o.view
	inSyncKey := v.Synchronous && (v.Sync.Leader == o.self || slices.Contains(v.Sync.Standbys, o.self))
	isOwner := v.Record != nil && v.Record.Owner == o.self
	return o.remote && !inSyncKey && !isOwner
}

// SetRemote records whether this node is outside the active site.
func (m *Machine) SetRemote(remote bool) { m.remote = remote }

// Seal makes every renewal a sealed record that opens the gate for d, and withholds releases. Seal(0) ends that.
func (m *Machine) Seal(d time.Duration) { m.sealFor, m.extension, m.heartbeat.exiting = d, d, d > 0 }

// IsSealed reports whether a sealed record has been committed since Seal. No transaction that was sent earlier can replace it.
func (m *Machine) IsSealed() bool {
	isCommitted := m.sealFor > 0 && m.extension == 0 // Seal sets both, and the next committed renewal clears the extension
	return isCommitted && m.isOwner() && (m.view.Record.IsSealed() || !m.disabled.enabled(guardSeal))
}

// SetSuperseded records whether the local etcd member belongs to an etcd cluster (a generation) that a recovery or a site
// move has replaced. Meanwhile the node neither serves as the owner nor writes to etcd: a release would only start a failover in the
// replaced cluster. A replica keeps serving readers.
func (m *Machine) SetSuperseded(superseded bool) {
	if superseded != m.superseded {
		m.leaseExpiry, m.quorum = Instant{}, false
	}
	m.superseded = superseded
}

// SetRemote is [Machine.SetRemote].
func (g *Gate) SetRemote(remote bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.m.SetRemote(remote)
}

// SetSuperseded is [Machine.SetSuperseded].
func (g *Gate) SetSuperseded(superseded bool) {
	g.mu.Lock()
	g.m.SetSuperseded(superseded)
	g.mu.Unlock()
	g.Kick()
}

// Seal returns once this owner has committed a sealed record. The caller then has d to replace etcd without closing the gate.
// It must call unseal only when the local member no longer belongs to the old etcd cluster, or if it stays there for good.
func (g *Gate) Seal(ctx context.Context, d time.Duration) (unseal func(), err error) {
	seal := func(d time.Duration) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.m.Seal(d)
	}
	for seal(d); ; time.Sleep(10 * time.Millisecond) {
		g.Kick()
		g.mu.Lock()
		sealed, owner := g.m.IsSealed(), g.m.isOwner()
		g.mu.Unlock()
		if sealed {
			return func() { seal(0) }, nil
		}
		if !owner || ctx.Err() != nil {
			seal(0)
			return nil, errors.New("this node could not renew its write lease")
		}
	}
}
