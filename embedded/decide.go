package embedded

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// maxLearnerLag is how many raft entries a learner may lag and still count as in sync: as many as a busy cluster commits
	// between two reports. etcd itself requires 90% of the log.
	maxLearnerLag = 100
	// orphanLearnerTimeout is how long a learner that never started and is not on pgha's member list is kept, since a join may be
	// in progress.
	orphanLearnerTimeout = 10 * time.Minute
	// listedWitnessTimeout is how long the free seat is reserved for a witness on pgha's member list, when the number of voters
	// is even and no witness votes. unlistedWitnessTimeout applies if none is listed yet: a replaced witness is removed shortly
	// before its successor is added.
	listedWitnessTimeout, unlistedWitnessTimeout = time.Minute, 10 * time.Second
)

// MembershipObservation is the input of DecideMembership.
type MembershipObservation struct {
	Members   []Member
	Reachable map[uint64]bool   // the member's API responded recently
	Applied   map[uint64]uint64 // raft applied index that each member reported; missing = unknown
	Committed uint64            // the leader's committed index
	// Expected holds the names or peer URLs on pgha's member list, whereas Members is etcd's. It is empty if the list could not
	// be read; then no member is removed.
	Expected      map[string]bool
	NotStartedFor map[uint64]time.Duration // how long a member has been in etcd without starting
	Witnesses     map[string]bool          // peer URLs of the witnesses on pgha's member list
	Remote        map[string]bool          // peer URLs of the members outside the active site, which never vote
	EvenFor       time.Duration            // how long the number of voters has been even
}

// MembershipAction is one change of membership; the zero value is none.
type MembershipAction struct {
	Promote []uint64 // one or two learners, back to back
	Remove  uint64   // one learner
}

// None reports whether there is nothing to do.
func (a MembershipAction) None() bool { return len(a.Promote) == 0 && a.Remove == 0 }

// DecideMembership keeps the number of voters odd and removes unlisted learners. It returns at most one action, and a reason for
// the operator even without an action ("" if all is well). It never removes a voter.
//
//  1. An even number of voters means an interrupted promotion or replacement: the first learner in sync is promoted immediately.
//     But if no witness votes, a data node waits up to a minute for a witness. Otherwise it would keep the seat permanently and
//     all votes would be on data nodes.
//  2. A learner that is not on the member list is removed; after ten minutes if it never started.
//  3. Two learners in sync are promoted together; a single learner waits.
func DecideMembership(o MembershipObservation) (MembershipAction, string) {
	vs := voters(o.Members)
	if len(vs) == 0 {
		return MembershipAction{}, "the etcd membership is unknown"
	}
	var ready, waiting, unexpected []Member
	for _, m := range o.Members {
		switch {
		case !m.Learner:
		case len(o.Expected) > 0 && !o.Expected[m.Name] && !o.Expected[m.PeerURL]:
			unexpected = append(unexpected, m)
		case o.Remote[m.PeerURL]:
		case o.notReadyReason(m) == "":
			ready = append(ready, m)
		default:
			waiting = append(waiting, m)
		}
	}
	even := len(vs)%2 == 0
	if even && len(ready) > 0 {
		next := ready[max(0, slices.IndexFunc(ready, o.isListedWitness))]
		if !o.isListedWitness(next) && o.awaitsWitness(vs) {
			return MembershipAction{}, fmt.Sprintf("%s stays a learner for now: a witness may be about to become the missing voter",
				next.label())
		}
		return MembershipAction{Promote: []uint64{next.ID}},
			fmt.Sprintf("promoting %s: %d voters tolerate no more failures than %d", next.label(), len(vs), len(vs)-1)
	}
	for _, m := range unexpected {
		if m.Started || o.NotStartedFor[m.ID] > orphanLearnerTimeout {
			return MembershipAction{Remove: m.ID}, fmt.Sprintf("removing %s: it is not on the member list", m.label())
		}
	}
	if !even && len(ready) >= 2 {
		return MembershipAction{Promote: []uint64{ready[0].ID, ready[1].ID}},
			fmt.Sprintf("promoting %s and %s: from %d to %d voters", ready[0].label(), ready[1].label(), len(vs), len(vs)+2)
	}
	return MembershipAction{}, o.idleReason(vs, ready, waiting)
}

func (o MembershipObservation) isListedWitness(m Member) bool { return o.Witnesses[m.PeerURL] }

// awaitsWitness reports whether the free voter seat is still reserved for a witness.
func (o MembershipObservation) awaitsWitness(vs []Member) bool {
	limit := unlistedWitnessTimeout
	if len(o.Witnesses) > 0 {
		limit = listedWitnessTimeout
	}
	return o.EvenFor < limit && !slices.ContainsFunc(vs, o.isListedWitness)
}

// notReadyReason returns why a learner is not in sync, or "". A learner that reports an applied index is running even if its name
// is unknown: the name is published through the leader and can take seven seconds longer.
func (o MembershipObservation) notReadyReason(m Member) string {
	applied, known := o.Applied[m.ID]
	switch {
	case !known && !m.Started:
		return "to start"
	case !o.Reachable[m.ID]:
		return "to answer"
	case !known:
		return "to report its progress"
	case o.Committed > applied && o.Committed-applied > maxLearnerLag:
		return fmt.Sprintf("to catch up (%d entries behind)", o.Committed-applied)
	default:
		return ""
	}
}

// idleReason explains why no action is taken.
func (o MembershipObservation) idleReason(vs, ready, waiting []Member) string {
	var waits []string
	for _, m := range waiting {
		waits = append(waits, "waiting for "+m.label()+" "+o.notReadyReason(m))
	}
	wait := strings.Join(waits, "; ")
	learners := len(ready) + len(waiting)
	switch {
	case len(vs)%2 == 0 && learners == 0:
		return fmt.Sprintf("%d voters tolerate no more failures than %d: add a member (pgha token create, or --witness)", len(vs), len(vs)-1)
	case len(vs)%2 == 0:
		return fmt.Sprintf("%d voters tolerate no more failures than %d: %s", len(vs), len(vs)-1, wait)
	case learners >= 2:
		return wait
	case len(vs) == 1 && learners == 0:
		return "automatic failover is off: add a second node and a witness (pgha token create, pgha token create --witness)"
	case len(vs) == 1 && isWitness(slices.Concat(ready, waiting)[0]):
		return joinReasons("automatic failover is off: add a second node (pgha token create)", wait)
	case len(vs) == 1:
		return joinReasons("automatic failover is off: add a witness (pgha token create --witness)", wait)
	case learners == 1:
		return joinReasons(fmt.Sprintf("%s stays a learner until another member joins: %d voters tolerate no more failures than %d",
			slices.Concat(ready, waiting)[0].label(), len(vs)+1, len(vs)), wait)
	default:
		return ""
	}
}

func joinReasons(a, b string) string {
	if b == "" {
		return a
	}
	return a + "; " + b
}

// isWitness recognizes a witness by its missing client listener.
func isWitness(m Member) bool { return m.Started && m.ClientURL == "" }

// PlacementObservation is the input of DecideLeaderPlacement.
type PlacementObservation struct {
	Members        []Member
	LeaderID       uint64            // etcd leader, 0 = none
	PostgresLeader string            // member name of PostgreSQL's leader; "" = none or unknown
	Reachable      map[uint64]bool   // the member's API responded recently
	Applied        map[uint64]uint64 // raft applied index that each member reported; missing = unknown
	Committed      uint64            // the leader's committed index
	SinceLastMove  time.Duration     // since pgha last moved the leader
	MinInterval    time.Duration     // minimum time between moves
	Damaged        bool              // the leader's data is known to have diverged
}

// DecideLeaderPlacement returns the voter that should become etcd leader, or 0 and the reason why the leader stays.
//
// The witness is preferred: the data nodes may be partitioned from each other while both reach the witness, and a primary that
// cannot reach the etcd leader is demoted. Otherwise the leader moves off the primary's host to the most up-to-date voter, so
// that losing that host needs no election. A diverged leader is moved too, because members that return from a long outage copy
// its data.
func DecideLeaderPlacement(o PlacementObservation) (target uint64, reason string) {
	vs := voters(o.Members)
	switch {
	case o.LeaderID == 0:
		return 0, "etcd has no leader"
	case len(vs) < 2:
		return 0, "the etcd leader is the only voter"
	case o.PostgresLeader == "" && !o.Damaged:
		return 0, "PostgreSQL has no known primary"
	}
	i := slices.IndexFunc(o.Members, func(m Member) bool { return m.ID == o.LeaderID })
	if i < 0 {
		return 0, "the etcd leader is not among the members"
	}
	leader := o.Members[i]
	if isWitness(leader) && !o.Damaged {
		return 0, "the etcd leader is on the witness"
	}
	sync := MembershipObservation{Reachable: o.Reachable, Applied: o.Applied, Committed: o.Committed}
	mayStay := leader.Name != o.PostgresLeader && !o.Damaged // unless a witness can take over
	candidates := slices.DeleteFunc(vs, func(m Member) bool {
		return m.ID == o.LeaderID || sync.notReadyReason(m) != "" || mayStay && !isWitness(m)
	})
	switch {
	case len(candidates) == 0 && mayStay:
		return 0, "the etcd leader is not on the primary's host, and no witness is reachable and in sync"
	case len(candidates) == 0:
		return 0, "no other voter is reachable and in sync"
	case o.SinceLastMove < o.MinInterval:
		return 0, fmt.Sprintf("the etcd leader was moved %s ago; the minimum interval between moves is %s", o.SinceLastMove, o.MinInterval)
	}
	best := slices.MinFunc(candidates, func(a, b Member) int {
		switch {
		case isWitness(a) != isWitness(b):
			if isWitness(a) {
				return -1
			}
			return 1
		case o.Applied[a.ID] > o.Applied[b.ID]:
			return -1
		case o.Applied[a.ID] < o.Applied[b.ID]:
			return 1
		case a.ID < b.ID:
			return -1
		default:
			return 1
		}
	})
	return best.ID, fmt.Sprintf("moving the etcd leader from %s to %s; the PostgreSQL primary is %s",
		leader.label(), best.label(), o.PostgresLeader)
}
