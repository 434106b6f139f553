package gate

// Loss says whether a change of owner may have lost acknowledged commits. It is empty in the records of older versions.
type Loss string

// The values of [Loss].
const (
	LossNone            Loss = "none"             // the node had every commit, and all WAL up to the watermark
	LossMissing         Loss = "missing"          // the node's WAL ends before the watermark; such a node is not promoted
	LossAsync           Loss = "async"            // replication was asynchronous
	LossForced          Loss = "forced"           // an operator removed the watermark
	LossUnverified      Loss = "unverified"       // the sync key or the watermark gave no proof
	LossUnsafeSettings  Loss = "unsafe_settings"  // like LossNone, but settings let commits skip the replica
	LossUnknownSettings Loss = "unknown_settings" // like LossNone, but the old primary had not reported its settings
)

// epochFacts retains facts about the current ownership (one epoch of the record) that Patroni or an operator erases just before a
// promotion. They are used for reports only.
type epochFacts struct {
	epoch   uint64
	commits Commits // by the last sync key that this node has not written
	syncRev int64   // of that key
	planned bool    // a switchover to this node was requested
	marked  bool    // the record has had a watermark
}

// update returns the facts after a new view.
func (e epochFacts) update(self string, v View) epochFacts {
	r := v.Record
	if r == nil {
		return epochFacts{}
	}
	if r.Epoch != e.epoch {
		e = epochFacts{epoch: r.Epoch}
	}
	// A node that Patroni is about to promote overwrites the sync key.
	isOverwritten := v.Sync.Leader == self || v.Sync.Leader == ""
	// pgha failover changes Patroni's configuration together with the leader key. That voids Commits.AnyOf in the unchanged sync key,
	// although the command has relied on that list.
	hasUsedList := len(e.commits.AnyOf) > 0 && v.Sync.Rev == e.syncRev
	keepsEarlierCommits := v.Leader == self && (isOverwritten || hasUsedList)
	if !keepsEarlierCommits {
		e.commits, e.syncRev = v.Commits(), v.Sync.Rev
	}
	e.commits.Async, e.commits.Last = !v.Synchronous, v.Commits().Last

	// A request for a switchover is remembered after Patroni has deleted it, unless the owner goes on serving.
	ownerIsLeader := v.Leader == r.Owner
	if v.SwitchoverTarget != "" || (ownerIsLeader && r.State == Open) {
		e.planned = v.SwitchoverTarget == self
	}
	// A removed watermark is remembered only while the leader key has left the owner, as in a forced promotion.
	e.marked = r.Acked.LSN != 0 || (e.marked && !ownerIsLeader)
	return e
}

// decideLoss classifies the promotion of self, whose WAL ends at wal.
func decideLoss(self string, e epochFacts, v View, wal Position) Loss {
	if e.marked && v.Record.Acked.LSN == 0 {
		return LossForced
	}
	mark := v.Watermark()
	own := Copy{WAL: wal, Behind: mark.LSN == 0 || !wal.Reaches(mark)}
	copies := map[string]Copy{self: own}
	// Without --allow-data-loss, pgha failover promotes a node of this list only if no other has more WAL. So count them as equal.
	for _, name := range e.commits.AnyOf {
		copies[name] = own
	}
	// Behind also stands for a missing watermark here, so LossMissing means only that there is no proof.
	switch loss := e.commits.DecideLoss(self, copies); {
	case loss != LossMissing:
		return loss
	case e.commits.Async:
		return LossAsync
	}
	return LossUnverified
}

// IsSwitchover reports whether the change of owner was planned.
func (f Failover) IsSwitchover() bool {
	if f.Loss == "" { // older versions do not record Planned
		return f.Kind == Claim && f.Detect == 0 && f.Fence == 0
	}
	return f.Planned
}
