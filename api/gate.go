package api

import (
	"fmt"
	"strings"
	"time"

	"pgha/internal/gate"
)

// GateReport is what a node says of its gate. What passes is read from the
// kernel; the rest is what the daemon knows.
type GateReport struct {
	gate.Status
	Open      bool          `json:"open"` // the kernel passes clients to PostgreSQL
	OpenAs    string        `json:"open_as,omitempty"`
	Remaining time.Duration `json:"remaining"` // until the kernel shuts by itself
	Dropped   uint64        `json:"dropped_packets"`
}

// GateStatus is the cluster's gate as one node sees it.
type GateStatus struct {
	Owner string     `json:"owner"` // "" = nobody yet
	Epoch uint64     `json:"epoch"`
	State gate.State `json:"state"`
	// Last is whose gate was open last: that node has every acknowledged commit.
	Last string `json:"last,omitempty"`
	// Open says that the owner's kernel passes clients, as its own node has read
	// it from the kernel just now, and Remaining for how long yet without another
	// commit, in nanoseconds. Unknown is true when the owner's pgha did not answer.
	Open      bool          `json:"open"`
	Unknown   bool          `json:"unknown,omitempty"`
	Remaining time.Duration `json:"remaining"`
	Promise   time.Duration `json:"promise"` // the owner's, in nanoseconds
	Beat      time.Duration `json:"beat"`    // what its last commit took
	// Contact is for how long yet without an answer of another member, with the profile
	// instant, and Alone why the promise alone counts there.
	Contact time.Duration `json:"contact,omitempty"`
	Alone   string        `json:"alone,omitempty"`
	Why     string        `json:"why,omitempty"`
	Dropped uint64        `json:"dropped_packets"` // by the owner's kernel
	// Candidates are the nodes that watch the owner, and what each waits for.
	Candidates map[string]string `json:"candidates,omitempty"`
	// Failovers are the last ones, newest first.
	Failovers []gate.Failover `json:"failovers,omitempty"`
}

// GateText says in words what the gate does.
func (s GateStatus) GateText() string {
	short := func(d time.Duration) string { return d.Round(10 * time.Millisecond).String() }
	var b strings.Builder
	switch {
	case s.Unknown:
		fmt.Fprintf(&b, "owned by %s, whose pgha does not answer", s.Owner)
	case s.Open:
		fmt.Fprintf(&b, "open on %s for %s without another commit; the last took %s", s.Owner, short(s.Remaining), s.Beat.Round(time.Millisecond))
		// What follows the end of the gate takes a fifth of a second.
		switch whole := s.Promise + gate.Margin(s.Promise) + 200*time.Millisecond; {
		case s.Contact > 0:
			fmt.Fprintf(&b, "; for %s without another member: the loss of its host takes about 1 s", short(s.Contact))
		case s.Alone != "":
			fmt.Fprintf(&b, "; the loss of its host takes about %.1f s: %s", whole.Seconds(), s.Alone)
		}
	default:
		fmt.Fprintf(&b, "shut on its owner %s: %s", s.Owner, s.Why)
	}
	return b.String()
}

// FailoverText says in one line what a failover was and where its time went.
func FailoverText(f gate.Failover) string {
	ms := func(d time.Duration) string { return fmt.Sprintf("%d", d.Milliseconds()) }
	return fmt.Sprintf("%s UTC  %s -> %s in %s ms (detect %s, fence %s, admit %s, promote %s, route %s)", f.At.UTC().Format(time.DateTime), f.From, f.To,
		ms(f.Total()), ms(f.Detect), ms(f.Fence), ms(f.Admit), ms(f.Promote), ms(f.Route))
}
