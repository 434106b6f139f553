package hostevents

import (
	"cmp"
	"slices"
	"time"

	"pgha/api"
)

const (
	// leadTime is Azure's usual notice. Failing hardware is announced days ahead.
	leadTime = 15 * time.Minute
	// staleAfter is how long after its start an event stays valid without confirmation.
	staleAfter = 15 * time.Minute
	// probeDelay lets a load balancer see two failed probes, 5 s apart.
	probeDelay = 15 * time.Second
	// shortNotice leaves no time to wait for the load balancer.
	shortNotice = 30 * time.Second
	// maxUserDelay keeps the delay of a restart from the portal below 90 s.
	maxUserDelay = 80 * time.Second
)

// member is a node as input to a decision.
type member struct {
	name    string
	witness bool
	serving bool // can take the clients of another node
	event   *api.HostEvent
}

func isDue(e *api.HostEvent, now time.Time) bool {
	return e != nil && !e.OtherVM && e.Seconds != 0 && e.NotBefore.Sub(now) <= leadTime
}

// firstDue returns the name of the member that is interrupted first, or "". All nodes compute the same order.
func firstDue(members []member, now time.Time) string {
	due := slices.DeleteFunc(slices.Clone(members), func(m member) bool { return !isDue(m.event, now) })
	if len(due) == 0 {
		return ""
	}
	return slices.MinFunc(due, func(a, b member) int {
		return cmp.Or(a.event.NotBefore.Compare(b.event.NotBefore), cmp.Compare(a.name, b.name))
	}).name
}

// observation is the input to decideNotice.
type observation struct {
	now            time.Time
	self           member
	peers          []member
	primary        string
	etcdLeader     bool
	blocker        string    // why this primary cannot switch over
	leftAt         time.Time // zero while the node is in the load balancer's pool
	sessionsClosed bool
}

type decision struct {
	leavePool, switchOver, closeSessions, prepared bool
	warn                                           bool
	text                                           string
}

// decideNotice returns a node's next step. At most one data node leaves the pool, and only while another serves clients.
func decideNotice(o observation) decision {
	e := o.self.event
	switch {
	case e == nil:
		return decision{}
	case e.OtherVM || e.Seconds == 0:
		return decision{text: "this node is not interrupted"}
	case !isDue(e, o.now):
		return decision{text: "pgha acts 15 minutes before"}
	case o.self.witness && o.etcdLeader:
		return decision{text: "the witness is still the etcd leader"}
	case o.self.witness:
		return decision{prepared: true, text: "another node is the etcd leader"}
	}
	out, alternative := !o.leftAt.IsZero(), false
	for _, p := range o.peers {
		switch {
		case p.witness:
		case !isDue(p.event, o.now):
			alternative = alternative || p.serving
		case p.event.ID == e.ID: // interrupted together with this node
		case firstDue([]member{o.self, p}, o.now) == p.name, p.event.OutOfPool && !out:
			return decision{text: "waiting for the event of " + p.name}
		default:
			alternative = alternative || p.serving
		}
	}
	primary, probed := o.primary == o.self.name, out && o.now.Sub(o.leftAt) >= probeDelay
	switch {
	case !alternative:
		return decision{warn: true, text: "no other data node can take the clients"}
	case primary && o.blocker != "":
		return decision{leavePool: out, warn: true, text: "cannot switch over: " + o.blocker}
	case primary && (probed || e.NotBefore.Sub(o.now) < shortNotice):
		return decision{leavePool: true, switchOver: true, text: "switching over"}
	case !probed || o.primary == "":
		return decision{leavePool: true, text: "/lb returns 503, so that new clients use another node"}
	case !o.sessionsClosed:
		return decision{leavePool: true, closeSessions: true, text: "closing idle sessions"}
	}
	return decision{leavePool: true, prepared: !o.etcdLeader, text: o.primary + " is the primary, and new clients avoid " + o.self.name}
}

// decideApproval reports whether self's event may start early. age is the time since the node first saw the event.
func decideApproval(self member, peers []member, healthy bool, age time.Duration, now time.Time) bool {
	e := self.event
	switch {
	case !isDue(e, now), e.Started, e.Shared: // an approval starts the event on all VMs that it names
		return false
	case firstDue(append([]member{self}, peers...), now) != self.name: // two interrupted hosts would lose the quorum
		return false
	case e.ByUser:
		return e.Prepared || age >= maxUserDelay
	}
	return e.Prepared && healthy && firstDue(peers, now) != "" // an early start separates overlapping events
}

// notice is an event with its local history.
type notice struct {
	Event    api.HostEvent `json:"event"`
	SeenAt   time.Time     `json:"seen_at"`
	Approved bool          `json:"approved"`
}

// mergeNotices returns the notices after a poll, the most urgent first. A failed poll keeps those that are not stale.
func mergeNotices(old []notice, events []api.HostEvent, failed bool, now time.Time) (next []notice) {
	if failed {
		return slices.DeleteFunc(slices.Clone(old), func(n notice) bool { return now.Sub(n.Event.NotBefore) > staleAfter })
	}
	for _, e := range events {
		n := notice{Event: e, SeenAt: now}
		if i := slices.IndexFunc(old, func(n notice) bool { return n.Event.ID == e.ID }); i >= 0 {
			n.SeenAt, n.Approved = old[i].SeenAt, old[i].Approved
			if e.Started && old[i].Event.NotBefore.Before(e.NotBefore) {
				n.Event.NotBefore = old[i].Event.NotBefore
			}
		}
		next = append(next, n)
	}
	rank := func(n notice) int {
		if n.Event.OtherVM || n.Event.Seconds == 0 {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(next, func(a, b notice) int { return cmp.Or(rank(a)-rank(b), a.Event.NotBefore.Compare(b.Event.NotBefore)) })
	return next
}
