package api

import (
	"fmt"
	"strings"
	"time"

	"pgha/internal/gate"
)

// GateReport describes a node's gate, the nftables write fence. The filter state is read from the kernel; the rest comes from the daemon.
type GateReport struct {
	gate.Status
	Open      bool          `json:"open"` // the kernel passes clients to PostgreSQL
	OpenAs    string        `json:"open_as,omitempty"`
	Remaining time.Duration `json:"remaining"` // until the kernel closes the gate
	Dropped   uint64        `json:"dropped_packets"`
}

// GateStatus is the cluster's gate as one node sees it.
type GateStatus struct {
	Owner string     `json:"owner"` // lease holder; "" = none yet
	Epoch uint64     `json:"epoch"`
	State gate.State `json:"state"`
	// Last is the node whose gate was open last. It has every acknowledged commit.
	Last string `json:"last,omitempty"`
	// Open is set if the owner's kernel passes clients, as just read on that node. Remaining is the time left without a lease
	// renewal, in nanoseconds. Unknown is set if the owner's daemon did not respond.
	Open      bool          `json:"open"`
	Unknown   bool          `json:"unknown,omitempty"`
	Remaining time.Duration `json:"remaining"`
	Promise   time.Duration `json:"promise"` // the owner's write lease duration, in nanoseconds
	Beat      time.Duration `json:"beat"`    // latency of the last lease renewal
	// Contact is the time left without a heartbeat reply from another member, under the "instant" profile. Alone explains why
	// that profile currently relies on the write lease alone.
	Contact time.Duration `json:"contact,omitempty"`
	Alone   string        `json:"alone,omitempty"`
	Why     string        `json:"why,omitempty"`
	Dropped uint64        `json:"dropped_packets"` // by the owner's kernel
	// Candidates maps each node that watches the owner to the condition that it waits for.
	Candidates map[string]string `json:"candidates,omitempty"`
	// Failovers lists recent failovers, newest first.
	Failovers []gate.Failover `json:"failovers,omitempty"`
}

// GateText describes the state of the gate.
func (s GateStatus) GateText() string {
	var b strings.Builder
	switch {
	case s.Unknown:
		fmt.Fprintf(&b, "write lease last held by %s, whose daemon does not answer", s.Owner)
	case s.Open:
		fmt.Fprintf(&b, "active, write lease held by %s (last renewal took %s)", s.Owner, s.Beat.Round(time.Millisecond))
		// The failover steps after the gate closes take 200 ms.
		switch failoverTime := s.Promise + gate.Margin(s.Promise) + 200*time.Millisecond; {
		case s.Promise >= gate.SealedPromise:
			b.WriteString("; failover is off during the site move")
		case s.Contact > 0:
			b.WriteString("; heartbeats are active: a failover takes about 1 s")
		case s.Alone != "":
			fmt.Fprintf(&b, "; a failover takes about %.1f s: %s", failoverTime.Seconds(), s.Alone)
		}
	default:
		fmt.Fprintf(&b, "blocking clients on %s: %s", s.Owner, s.Why)
	}
	return b.String()
}

// FailoverBrief describes a failover and its duration in one line.
func FailoverBrief(f gate.Failover) string {
	return fmt.Sprintf("%s UTC  %s -> %s in %d ms", f.At.UTC().Format(time.DateTime), f.From, f.To, f.Total().Milliseconds())
}

// FailoverText is like [FailoverBrief], with the duration of each phase.
func FailoverText(f gate.Failover) string {
	return fmt.Sprintf("%s (detect %d, fence %d, admit %d, promote %d, route %d)", FailoverBrief(f),
		f.Detect.Milliseconds(), f.Fence.Milliseconds(), f.Admit.Milliseconds(), f.Promote.Milliseconds(), f.Route.Milliseconds())
}
