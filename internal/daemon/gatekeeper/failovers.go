package gatekeeper

import (
	"maps"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/node"
)

// The kinds by which failovers are counted.
const (
	Failover   = "failover"
	Switchover = "switchover"
)

// FailoverKind returns the metric label for a change of primary: Switchover or Failover.
func FailoverKind(f gate.Failover) string {
	if f.IsSwitchover() {
		return Switchover
	}
	return Failover
}

func (k *Keeper) onFailover(f gate.Failover) {
	if k.n.State.Restored && !node.HasMember(k.n.World().Members, f.From) {
		return // the first start after a total loss takes over the lost primary's record, which is not a failover
	}
	if w := k.n.World(); w.RestoreHoldsClients() && w.Restoring.Node == f.To {
		return // the restored data has started, and the restore itself reports which commits it has
	}
	f = includeHold(f, k.announced.Load())
	if !f.Returned { // f.Returned means that f.From has acknowledged no commit, so its settings do not matter
		f.Loss = lossWithSettings(f.Loss, k.n.Peers.LastEvidence(f.From))
	}
	k.mu.Lock()
	k.unsavedFailovers = append(k.unsavedFailovers, f)
	k.failoverCounts[FailoverKind(f)]++
	k.mu.Unlock()
	k.n.Wake()
	text := api.FailoverNoun(f) + " " + api.FailoverText(f)
	if !f.IsSwitchover() {
		text += ". " + api.LossText(f)
	}
	k.n.Event(api.EventRole, f.To, api.ActorPgha, "%s", text)
	k.n.Log.Debug("failover complete", "from", f.From, "to", f.To, "epoch", f.Epoch,
		"kind", string(f.Kind), "total_ms", f.Total().Milliseconds(),
		"detect_ms", f.Detect.Milliseconds(), "fence_ms", f.Fence.Milliseconds(), "admit_ms", f.Admit.Milliseconds(),
		"promote_ms", f.Promote.Milliseconds(), "route_ms", f.Route.Milliseconds())
}

// FailoverCounts returns the number of failovers to this node by kind.
func (k *Keeper) FailoverCounts() map[string]int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return maps.Clone(k.failoverCounts)
}

// lossWithSettings withdraws gate.LossNone unless the old primary's last report shows that its settings were safe.
func lossWithSettings(loss gate.Loss, e *api.Evidence) gate.Loss {
	switch {
	case loss != gate.LossNone:
		return loss
	case e == nil || !e.Looked:
		return gate.LossUnknownSettings
	}
	for _, d := range e.Dangers {
		if d.Commits {
			return gate.LossUnsafeSettings
		}
	}
	return loss
}
