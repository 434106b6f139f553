// Package clocks decides whose clock is wrong, by comparing the clocks of the members.
//
// Invariants:
//
//   - No clock is confirmed on its own word, and none is called wrong on the word of one other clock.
//   - Fencing never uses a verdict.
package clocks

import (
	"maps"
	"slices"
	"time"
)

// Tolerance is the largest difference between two clocks that agree. It is far above the error of a measurement on a busy host, and below
// the five minutes by which certificates are backdated.
const Tolerance = time.Minute

// State says what the other members think of a clock.
type State int

const (
	// Unconfirmed means that no known clock differs, but too few are known. The only member of a cluster is always in this state.
	Unconfirmed State = iota
	// Confirmed means that a majority of the members agrees with the clock, including at least one other member.
	Confirmed
	// Disputed means that clocks differ, and none has a majority.
	Disputed
	// Wrong means that a majority of the members agrees on another time.
	Wrong
)

// String returns the state's name in lower case.
func (s State) String() string {
	return [...]string{"unconfirmed", "confirmed", "disputed", "wrong"}[s]
}

// Verdict is the judgment of one clock.
type Verdict struct {
	State State
	// Offset is how far a Wrong clock is ahead of the majority, or a Disputed clock of the one that differs most. Otherwise it is 0.
	Offset time.Duration
}

// Suspect reports whether the clock is Wrong or Disputed.
func (v Verdict) Suspect() bool { return v.State == Wrong || v.State == Disputed }

// Correct converts a reading of a Wrong clock to the majority's time. It returns the readings of other clocks unchanged.
func (v Verdict) Correct(t time.Time) time.Time {
	if v.State == Wrong {
		return t.Add(-v.Offset)
	}
	return t
}

// Survey holds what the members' clocks showed at one instant.
type Survey struct {
	// Members is the size of the cluster, including the members whose clocks are unknown.
	Members int
	// Times has the known clocks, by member name.
	Times map[string]time.Time
}

// Decide judges the clock of one member. An unknown clock is Unconfirmed.
func (s Survey) Decide(name string) Verdict {
	own, known := s.Times[name]
	if !known {
		return Verdict{}
	}
	var differing []time.Time
	for _, t := range s.Times {
		if !Agree(own, t) {
			differing = append(differing, t)
		}
	}
	majority := max(2, s.Members/2+1)
	if len(s.Times)-len(differing) >= majority {
		return Verdict{State: Confirmed}
	}
	if len(differing) == 0 {
		return Verdict{}
	}
	slices.SortFunc(differing, time.Time.Compare)
	for i := 0; i+majority <= len(differing); i++ {
		if group := differing[i : i+majority]; Agree(group[0], group[majority-1]) {
			return Verdict{State: Wrong, Offset: own.Sub(group[majority/2])}
		}
	}
	toEarliest, toLatest := own.Sub(differing[0]), own.Sub(differing[len(differing)-1])
	if toLatest.Abs() > toEarliest.Abs() {
		return Verdict{State: Disputed, Offset: toLatest}
	}
	return Verdict{State: Disputed, Offset: toEarliest}
}

// Credible returns the times that may be right for a member, earliest first: all known ones in a dispute, and otherwise exactly one.
func (s Survey) Credible(name string) []time.Time {
	v := s.Decide(name)
	if v.State == Disputed {
		return slices.SortedFunc(maps.Values(s.Times), time.Time.Compare)
	}
	return []time.Time{v.Correct(s.Times[name])}
}

// Agree reports whether two simultaneous readings are within [Tolerance].
func Agree(a, b time.Time) bool { return a.Sub(b).Abs() <= Tolerance }
