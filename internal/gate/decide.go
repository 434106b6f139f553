package gate

import (
	"fmt"
	"slices"
	"time"
)

// The functions in this file decide who may own the gate. The owner is the node that holds the write lease, and the record is the etcd
// key that names it. The parameter g disables safety rules in tests; in production, g.enabled is always true.

// observation is the input of the decision functions.
type observation struct {
	self   string
	now    Instant
	view   View
	timers Timers

	recordAge      time.Duration // since the record last changed, by this node's clock
	quorumFor      time.Duration // how long this node's transactions have been succeeding
	oath           time.Duration // time left of this node's agreement not to take over; 0 = none
	revoked        bool          // all listed peers have revoked the heartbeat lease
	distrustReason string        // see Machine.Distrust
	deferReason    string        // see Machine.DeferOwnership
	remote         bool          // see Machine.SetRemote
	cooldown       time.Duration // time left after a failed promotion on this node

	local    LocalState
	localAge time.Duration // since local.At

	// Owner state.
	sinceRenewal  time.Duration // since the last renewal was sent
	promotingFor  time.Duration // how long this owner has waited for PostgreSQL to become writable
	hungFor       time.Duration // how long PostgreSQL has hung; 0 without a quorum
	recoveringFor time.Duration // how long the former primary has refused connections
	kernelClosed  bool          // the kernel has confirmed that the gate is closed
	admitted      bool          // a promotion was admitted but not yet observed
	renewNow      bool          // the record must change before the next renewal is due
}

// maxLocalAge is the age after which a probe of the local PostgreSQL is stale.
const maxLocalAge = time.Second

// isLeaseExpired reports whether all of the owner's promises have expired and, if not, returns the time left. A Closed record
// needs no wait. Neither does a record that all listed peers have revoked: each peer has waited for its own grants to expire.
func isLeaseExpired(o observation, g guards) (bool, time.Duration) {
	r := o.view.Record
	if r == nil || r.State == Closed {
		return true, 0
	}
	wait := r.Promise()
	if peers, _ := r.HeartbeatLease(); len(peers) > 0 && o.revoked {
		return true, 0
	}
	if g.enabled(guardMargin) {
		wait += Margin(wait)
	}
	return o.recordAge >= wait, max(wait-o.recordAge, 0)
}

// holdsLeaderKey reports whether Patroni's leader key allows self to own the gate. While Patroni is paused, a primary keeps
// running without the key.
func holdsLeaderKey(self string, v View) bool {
	return v.Leader == self || (v.Paused && v.Leader == "")
}

// decideTakeover decides whether this node may take the gate and the leader key from a failed owner, and returns the reason.
// Overwriting the leader key bypasses Patroni's checks, so they are all repeated here.
func decideTakeover(o observation, g guards) (bool, string) {
	v := o.view
	if v.Record == nil {
		return false, "no node holds the write lease yet"
	}
	owner := v.Record.Owner
	// In these two cases, this node has every acknowledged commit although the sync key does not list it.
	returns, soleCopy := isReturnOfLastPrimary(o, g), hasSoleStrictCopy(o, g)
	switchesToOther := v.SwitchoverTarget != "" && v.SwitchoverTarget != o.self
	targetWasLost := returns && v.SwitchoverTarget == v.Sync.Leader // the switchover's target is the successor that never served
	switch {
	case o.distrustReason != "":
		return false, o.distrustReason
	case o.deferReason != "":
		return false, o.deferReason
	case owner == o.self && !returns:
		return false, "this node holds the write lease"
	case v.Paused:
		return false, "Patroni is paused"
	case v.NoFailover:
		return false, "this node is tagged nofailover"
	case o.local.Stopping:
		return false, "this node is being stopped"
	case switchesToOther && !targetWasLost:
		return false, "a switchover to " + v.SwitchoverTarget + " is in progress"
	case v.Leader != "" && v.Leader != owner:
		return false, "the leader key names " + v.Leader + ": Patroni decides"
	}
	if ok, left := isLeaseExpired(o, g); !ok {
		return false, v.Record.validityText(left)
	}
	hasOtherSystemID := v.SystemID != "" && o.local.SystemID != "" && v.SystemID != o.local.SystemID
	switch {
	case o.oath > 0:
		return false, fmt.Sprintf("this node has agreed with %s not to take over for %s", owner, o.oath.Round(time.Millisecond))
	case o.quorumFor < o.timers.SettleDelay && g.enabled(guardQuorum):
		return false, fmt.Sprintf("this node has had a quorum for only %s", o.quorumFor.Round(time.Millisecond))
	case o.cooldown > 0:
		return false, fmt.Sprintf("a promotion has failed on this node; next attempt in %s", o.cooldown.Round(time.Second))
	case o.local.Process != Recovery:
		return false, "the local PostgreSQL is " + string(o.local.Process) + ", not a running replica"
	case o.localAge > maxLocalAge:
		return false, fmt.Sprintf("the local PostgreSQL has not responded for %s", o.localAge.Round(time.Millisecond))
	case !o.local.PatroniUp:
		return false, "the local Patroni does not answer"
	case v.Lease == 0:
		return false, "the local Patroni has no session in etcd"
	case hasOtherSystemID:
		// Timelines are not comparable: data from before a major upgrade may be on a higher timeline.
		return false, fmt.Sprintf("the local data has the system identifier %s, but the cluster has %s", o.local.SystemID, v.SystemID)
	}
	ok, reason := hasRequiredCommits(o)
	// With returns or soleCopy, the owner's timeline is lost with its member key, and checkWAL uses that of the watermark instead.
	switch {
	case returns:
		ok, reason = true, "the last primary, whose successor has never served"
	case soleCopy:
		ok, reason = true, "the only replica that could confirm commits in strict mode"
	case ok && !isOnOwnersTimeline(o):
		return false, describeTimelines(o)
	}
	if refusal := checkWAL(o, g).Refusal; ok && refusal != "" {
		return false, refusal
	}
	return ok, reason
}

// isOnOwnersTimeline reports whether the local replica is known to be on the timeline of the owner. The view must have a record.
func isOnOwnersTimeline(o observation) bool {
	v := o.view
	if v.Timeline != 0 {
		return v.Timeline == o.local.Timeline
	}
	// An owner whose PostgreSQL has stopped reports no timeline. But a synchronous replica has confirmed the owner's commits, and so is
	// on its timeline; hasRequiredCommits checks that this node is one.
	ownerHasStopped := v.Record.State == Closed
	return ownerHasStopped && v.Synchronous && o.local.Timeline != 0
}

// describeTimelines explains why isOnOwnersTimeline is false.
func describeTimelines(o observation) string {
	owner := o.view.Record.Owner
	switch {
	case o.local.Timeline == 0:
		return "the timeline of the local PostgreSQL is not known"
	case o.view.Timeline == 0:
		return "the timeline of " + owner + " is not known"
	}
	return fmt.Sprintf("the local PostgreSQL is on timeline %d, but %s is on %d", o.local.Timeline, owner, o.view.Timeline)
}

// isReturnOfLastPrimary reports whether this node served last, and its successor was lost before it opened its gate. Patroni would
// wait for that successor, which has made itself the only node in the sync key.
func isReturnOfLastPrimary(o observation, g guards) bool {
	v := o.view
	servedLast := v.Commits().Last == o.self || !g.enabled(guardNeverOpened)
	switch {
	case !servedLast || v.Watermark().LSN == 0: // a restore, a recovery or a forced promotion has chosen other data
		return false
	case v.Record.Owner != o.self:
		return true
	}
	// The record still names this node, so the successor can only have been lost between its write of the sync key and its claim.
	hasReleased := v.Record.State == Closed && v.Leader == ""
	otherWroteSyncKey := v.Synchronous && v.Sync.Leader != "" && v.Sync.Leader != o.self
	return hasReleased && otherWroteSyncKey
}

// hasSoleStrictCopy reports whether the owner has acknowledged only commits that this node confirmed, although the sync key no longer
// lists this node.
func hasSoleStrictCopy(o observation, g guards) bool {
	c := o.view.Commits()
	isSole := c.DecideLoss(o.self, nil) == LossNone || !g.enabled(guardSoleCopy)
	couldConfirm := slices.Contains(c.AnyOf, o.self)
	ownerServedLast := c.Last == o.view.Record.Owner
	hasWatermark := o.view.Watermark().LSN != 0 // without one, a restore, a recovery or a forced promotion has chosen other data
	return couldConfirm && isSole && ownerServedLast && hasWatermark
}

// hasRequiredCommits reports whether this replica is current enough for the replication mode.
func hasRequiredCommits(o observation) (bool, string) {
	v := o.view
	if v.Synchronous {
		switch {
		case v.Sync.Leader != v.Record.Owner:
			return false, "the sync key does not belong to " + v.Record.Owner
		case !slices.Contains(v.Sync.Standbys, o.self):
			return false, "this node is not a synchronous replica: it may lack acknowledged commits"
		case v.Sync.Quorum > 0:
			return false, "no single synchronous replica is sure to have every commit"
		}
		return true, "synchronous replica with every acknowledged commit"
	}
	if lag := int64(v.Optime - o.local.Received); v.Optime > o.local.Received && uint64(lag) > v.MaxLag {
		return false, fmt.Sprintf("this node lacks %d bytes, more than maximum_lag_on_failover %d", lag, v.MaxLag)
	}
	// The replica must have been streaming when the owner was last seen.
	neverStreamed, sinceStreaming := o.local.StreamedAt == 0, o.now.Mono-o.local.StreamedAt
	if neverStreamed || sinceStreaming > o.recordAge+maxLocalAge+o.timers.Promise {
		return false, fmt.Sprintf("this node had stopped streaming %s before %s was lost",
			(sinceStreaming - o.recordAge).Round(time.Millisecond), v.Record.Owner)
	}
	return true, "asynchronous replica within the lag limit"
}

// decideClaim decides whether the holder of the leader key may become the owner. It handles promotions that Patroni initiates.
func decideClaim(o observation, g guards) (bool, string) {
	v := o.view
	otherServedLast := v.Record != nil && v.Record.LastOpened != "" && v.Record.LastOpened != o.self
	switch {
	case o.distrustReason != "":
		return false, o.distrustReason
	case o.deferReason != "":
		return false, o.deferReason
	case v.Leader != o.self:
		return false, "this node does not hold the leader key"
	case v.Record == nil:
		return false, "no node holds the write lease yet"
	case v.Record.Owner == o.self:
		return false, "this node holds the write lease"
	case o.oath > 0:
		return false, fmt.Sprintf("this node has agreed not to take over for %s", o.oath.Round(time.Millisecond))
	case o.local.Process == Primary && otherServedLast && g.enabled(guardWritableClaim):
		// This node was frozen or partitioned while another took writes, and Patroni gives the key to any primary without
		// checking for missing commits. It must rejoin as a replica, which Patroni does check.
		return false, "the local PostgreSQL is writable, but its promotion was not approved"
	case o.local.Process != Recovery && o.local.Process != Primary:
		return false, "the local PostgreSQL is " + string(o.local.Process)
	}
	if refusal := checkWAL(o, g).Refusal; refusal != "" {
		return false, refusal
	}
	if ok, left := isLeaseExpired(o, g); !ok {
		return false, v.Record.validityText(left)
	}
	return true, "this node holds the leader key, and the write lease of " + v.Record.Owner + " has expired"
}

// decideCreate decides whether this node may write the cluster's first record.
func decideCreate(o observation) (bool, string) {
	switch {
	case o.distrustReason != "":
		return false, o.distrustReason
	case o.deferReason != "":
		return false, o.deferReason
	case o.view.Record != nil:
		return false, "a lease record exists"
	case o.view.Leader != o.self:
		return false, "this node does not hold the leader key"
	case o.oath > 0:
		return false, "this node has agreed not to take over"
	case o.local.Process != Primary && o.local.Process != Recovery:
		return false, "the local PostgreSQL is " + string(o.local.Process)
	case o.recordAge < o.timers.Promise+Margin(o.timers.Promise):
		// The record may have been deleted while its owner is still running.
		return false, "the lease record has not been missing for long"
	}
	return true, "this node holds the leader key, and there is no lease record"
}

// decideOwner returns the owner's next operation: Renew, Release or None.
func decideOwner(o observation) (Kind, string) {
	v := o.view
	if reason := releaseReason(o); reason != "" {
		switch {
		case v.Record.State == Closed:
			return None, reason
		case !o.kernelClosed:
			return None, reason + "; closing the fencing gate first"
		}
		return Release, reason
	}
	if o.renewNow || o.sinceRenewal >= o.timers.RenewInterval {
		return Renew, "due"
	}
	return None, ""
}

// releaseReason returns the reason why the owner must close and release its gate, or "".
func releaseReason(o observation) string {
	v := o.view
	isCrashRecoverySlow := o.recoveringFor >= o.timers.RemedyDelay && !o.local.Restarting
	standbyCanTakeOver := v.Synchronous && v.HasSuccessor && v.SwitchoverTarget == "" && !v.Paused
	switch {
	case o.distrustReason != "":
		return o.distrustReason
	case !holdsLeaderKey(o.self, v):
		return "the leader key names " + orNobody(v.Leader)
	case o.local.Process == Gone && o.local.Restarting:
		return "" // PostgreSQL will be back on this node shortly
	case o.local.Process == Gone:
		return "PostgreSQL is not running"
	case o.local.Process == Hung && o.hungFor >= o.timers.HungTimeout && v.HasSuccessor:
		return fmt.Sprintf("PostgreSQL has hung for %s", o.hungFor.Round(time.Second))
	case isCrashRecoverySlow && standbyCanTakeOver:
		// After a process crash, PostgreSQL replays the WAL since its last checkpoint. The standby has already replayed it.
		return fmt.Sprintf("PostgreSQL has been recovering from a crash for %s", o.recoveringFor.Round(time.Second))
	case o.isPromotionStuck() && v.HasSuccessor:
		return fmt.Sprintf("PostgreSQL has not been promoted within %s", o.promotingFor.Round(time.Second))
	}
	return ""
}

// isPromotionSlow reports whether the owner has waited so long for its promotion that a restart of Patroni may help.
func (o observation) isPromotionSlow() bool {
	return o.local.Process == Recovery && o.promotingFor >= o.timers.RemedyDelay
}

// isPromotionStuck reports whether the owner has waited so long for its promotion that another node should try.
func (o observation) isPromotionStuck() bool {
	return o.local.Process == Recovery && o.promotingFor >= 3*o.timers.RemedyDelay
}

func orNobody(name string) string {
	if name == "" {
		return "no node"
	}
	return name
}

// remedy is an intervention for a promotion or demotion that Patroni does not complete.
type remedy string

const (
	remedyNone             remedy = ""
	remedyRestartPatroni   remedy = "restart Patroni"
	remedyStopPostgres     remedy = "stop PostgreSQL"
	remedyAbandonPromotion remedy = "give up"
)

// maxStarvedPromotion limits the wait for a Patroni that lacks CPU time, because it may also hang.
const maxStarvedPromotion = time.Minute

// decideRemedy chooses the remedy for a stuck promotion or demotion. attempts counts the remedies already applied; otherOwnerFor
// is how long another node has been the owner.
func decideRemedy(o observation, attempts int, otherOwnerFor time.Duration) (remedy, string) {
	isFirstAttempt := attempts == 0
	switch r := o.view.Record; {
	case r == nil:
		return remedyNone, ""
	case r.Owner == o.self:
		return decideOwnerRemedy(o, isFirstAttempt)
	case !isFirstAttempt || otherOwnerFor < o.timers.RemedyDelay:
		return remedyNone, ""
	case o.local.isWritable() && !o.view.Paused:
		// A hung PostgreSQL responds neither to Patroni nor to a shutdown signal.
		return remedyStopPostgres, fmt.Sprintf("%s holds the write lease, and the local PostgreSQL has not been demoted within %s",
			r.Owner, otherOwnerFor.Round(time.Millisecond))
	case o.admitted:
		// Stopping Patroni does not cancel a promotion in progress.
		return remedyStopPostgres, "PostgreSQL may still complete a promotion whose approval has expired"
	}
	return remedyNone, ""
}

// decideOwnerRemedy chooses the remedy on an owner whose PostgreSQL may still wait for its promotion.
func decideOwnerRemedy(o observation, isFirstAttempt bool) (remedy, string) {
	v := o.view
	isLeader := v.Leader == o.self
	leaderKeyStaysFree := v.Leader == "" && !v.Paused && !v.HasSuccessor
	switch {
	case leaderKeyStaysFree && o.isPromotionStuck() && isFirstAttempt:
		// After a failed promotion, Patroni backs off for one lease TTL to let other nodes try. A restart clears the backoff.
		return remedyRestartPatroni, "Patroni leaves the leader key to other nodes, and no other node may take it"
	case isLeader && o.isPromotionStuck() && v.HasSuccessor:
		return remedyAbandonPromotion, fmt.Sprintf("PostgreSQL has not been promoted within %s", o.promotingFor.Round(time.Second))
	case o.local.PatroniStarved && o.promotingFor < maxStarvedPromotion:
		return remedyNone, "" // a new Patroni would need even more CPU time
	case isLeader && o.isPromotionSlow() && isFirstAttempt:
		return remedyRestartPatroni, fmt.Sprintf("PostgreSQL has not been promoted within %s", o.promotingFor.Round(time.Millisecond))
	}
	return remedyNone, ""
}
