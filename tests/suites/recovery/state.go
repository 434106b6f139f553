// Package recovery breaks a cluster under writes, and then does only what pgha status advises. It judges the result by its own
// record of which commits survive where, never by what pgha says.
package recovery

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// Backups is the kind of a cluster's repository.
type Backups string

// The kinds of backups.
const (
	Local   Backups = "local"
	OffSite Backups = "offsite"
	// Unreachable is an off-site repository that no node can read from the moment of the faults.
	Unreachable Backups = "unreachable"
	Absent      Backups = "absent"
)

func (b Backups) isOffSite() bool { return b == OffSite || b == Unreachable }

// State is what has happened to a cluster. The roles are those before the faults.
type State struct {
	Primary, Replica, Witness Fault
	Backups                   Backups
	Strict                    bool
}

// String returns a name such as lost-reverted-intact-offsite-strict.
func (s State) String() string {
	words := []string{s.Primary.name, s.Replica.name, s.Witness.name, string(s.Backups)}
	if s.Strict {
		words = append(words, "strict")
	}
	return strings.Join(words, "-")
}

func (s State) faults() []Fault { return []Fault{s.Primary, s.Replica, s.Witness} }

// allStates returns the states in which some member can print a status. Those with broken data or a replica that is behind come last.
func allStates() []State {
	withBroken := slices.Concat(allFaults, brokenFaults)
	more := slices.DeleteFunc(combine(withBroken, append(withBroken, Behind)), func(s State) bool {
		return s.Replica == Behind && s.Strict || slices.Contains(allFaults, s.Primary) && slices.Contains(allFaults, s.Replica)
	})
	return append(combine(allFaults, allFaults), more...)
}

// combine returns the states with these faults of the data nodes, in a fixed random order.
func combine(ofPrimary, ofReplica []Fault) (states []State) {
	for _, primary := range ofPrimary {
		for _, replica := range ofReplica {
			for _, witness := range allFaults {
				if witness.needsData || primary.staysOff && replica.staysOff && witness.staysOff {
					continue
				}
				for _, backups := range []Backups{Local, OffSite, Unreachable, Absent} {
					states = append(states, State{primary, replica, witness, backups, false})
					states = append(states, State{primary, replica, witness, backups, true})
				}
			}
		}
	}
	random := rand.New(rand.NewPCG(1, 1))
	random.Shuffle(len(states), func(i, j int) { states[i], states[j] = states[j], states[i] })
	return states
}

// ParseStates reads names and seeds, separated by white space. Consecutive seeds give different states, until all have occurred.
func ParseStates(list string) (states []State, err error) {
	all := allStates()
	for word := range strings.FieldsSeq(list) {
		index := slices.IndexFunc(all, func(s State) bool { return s.String() == word })
		if seed, err := strconv.Atoi(word); err == nil {
			index = seed % len(all)
		}
		if index < 0 {
			return nil, fmt.Errorf("%q is neither a seed nor a state such as %s", word, all[0])
		}
		states = append(states, all[index])
	}
	return states, nil
}
