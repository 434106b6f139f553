package gatekeeper

import (
	"time"

	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

// promotionLook is the time between two looks at a PostgreSQL that is being promoted. It
// takes a tenth of a second or two, in which clients wait.
const promotionLook = 10 * time.Millisecond

// Pause is the time from a look at PostgreSQL to the next. What it has shown, and how the
// gate is, says whether all is quiet on this node.
func (g *Keeper) Pause(p postgres.Probe) time.Duration {
	s := g.Status()
	sight := node.Sample{
		Owner: s.Owner, Epoch: s.Epoch, State: s.State, Leader: s.Leader, Late: !s.Quorum || s.Silent > s.Promise/2,
		Kind: p.Kind, PID: p.PID, Following: p.Streaming, Position: max(p.WriteLSN, p.ReceivedLSN), CommitsWaiting: p.SyncWaiting > 0,
		Unreachable: g.n.Peers.UnreachableCount(),
	}
	for _, r := range p.Replicas {
		if r.State == "streaming" {
			sight.Standbys = append(sight.Standbys, r.Name)
		}
	}
	g.n.Pacer.Observe(sight)
	if s.Self && s.State == gate.Promoting && p.Kind == postgres.Recovery {
		return promotionLook
	}
	if g.stalled.Load() {
		return stallProbeInterval
	}
	return g.n.Pacer.Interval(node.PostgresPollInterval)
}

// hurry has this node look often from now on, beginning with PostgreSQL.
func (g *Keeper) hurry() {
	g.n.Pacer.MarkActive()
	g.host.Watcher.Hurry()
}
