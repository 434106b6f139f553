package node

import (
	"context"
	"time"

	"pgha/internal/model/clocks"
	"pgha/internal/model/pki"
)

const (
	// clockReadingTTL is how long the clock of a member that has stopped answering still counts. It spans a restart of its daemon.
	clockReadingTTL = 30 * time.Second
	// maxClockRoundTrip bounds the error of a reading. A request outlasts its timeout if this process is stopped meanwhile.
	maxClockRoundTrip = 10 * time.Second
)

// clockReading is what a member's clock showed.
type clockReading struct {
	shown time.Time
	// at is the local time of the reading. Only its monotonic part is used, so a step of the local clock does not affect the reading.
	at time.Time
	// certificate is set if the member answered only [Peers.probeClock].
	certificate pki.Validity
}

// RecordClock stores the time that a member's clock showed between sent and now.
func (p *Peers) RecordClock(name string, sent, shown time.Time) {
	p.storeClock(name, sent, clockReading{shown: shown.Round(0)})
}

func (p *Peers) storeClock(name string, sent time.Time, reading clockReading) {
	roundTrip := time.Since(sent)
	if reading.shown.IsZero() || roundTrip > maxClockRoundTrip {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	reading.at = sent.Add(roundTrip / 2)
	p.clocks[name] = reading
}

// Clocks returns what the members' clocks show now, according to the latest readings.
func (n *Node) Clocks() clocks.Survey {
	others, now := n.OtherMembers(), time.Now()
	survey := clocks.Survey{Members: len(others) + 1, Times: map[string]time.Time{n.Config.Name: now.Round(0)}}
	n.Peers.mu.Lock()
	defer n.Peers.mu.Unlock()
	for _, m := range others {
		reading, known := n.Peers.clocks[m.Name]
		if age := now.Sub(reading.at); known && age < clockReadingTTL {
			survey.Times[m.Name] = reading.shown.Add(age)
		}
	}
	return survey
}

// Clock judges this node's clock by the latest readings of the others. A step of this node's clock counts at once.
func (n *Node) Clock() clocks.Verdict { return n.Clocks().Decide(n.Config.Name) }

// CheckClock is like [Node.Clock], but reads the other clocks first.
func (n *Node) CheckClock(ctx context.Context) clocks.Verdict {
	n.Peers.FetchReports(ctx, n.OtherMembers())
	return n.Clock()
}

// Now returns the time of day: the majority's if this node's clock is wrong. It is for dates, and cannot measure a duration.
func (n *Node) Now() time.Time {
	survey := n.Clocks()
	return survey.Decide(n.Config.Name).Correct(survey.Times[n.Config.Name])
}

// IsTimeAgreed reports whether [Node.Now] has a majority behind it, or this node is the only member.
func (n *Node) IsTimeAgreed() bool {
	state := n.Clock().State
	return state == clocks.Confirmed || state == clocks.Wrong || len(n.World().Members) == 1
}
