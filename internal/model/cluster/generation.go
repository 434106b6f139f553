package cluster

import "time"

// GenerationRef identifies a generation of the cluster. A recovery or a site move starts the next one (docs/design/architecture.md).
type GenerationRef struct {
	Number uint64    `json:"number"` // 1 after init; 0 if unknown
	ID     string    `json:"id,omitempty"`
	At     time.Time `json:"at,omitzero"`
}

// Standing is the weight of what another node says about membership, removal or leadership.
type Standing int

// The results of [DecideStanding].
const (
	// StandingUnknown means that one side has not read its generation yet, or runs a version that does not name it.
	StandingUnknown Standing = iota
	// StandingEarlier means that the sender was replaced and does not know it yet.
	StandingEarlier
	StandingSame
	// StandingLater means that the receiver was replaced, and must accept no further write.
	StandingLater
	// StandingUnproven means that the sender claims a later generation without proof.
	StandingUnproven
)

// IsBelieved reports whether the receiver may act on the statement.
func (s Standing) IsBelieved() bool { return s != StandingEarlier && s != StandingUnproven }

// DecideStanding is the one rule between generations. proven means that the sender is a member or that a data node has signed its
// generation. Of two generations that began independently the later wins; any order would do if all nodes agree on it.
func DecideStanding(own, sender GenerationRef, proven bool) Standing {
	later := sender.ID > own.ID
	switch {
	case own.Number == 0 || sender.Number == 0:
		return StandingUnknown
	case sender.Number != own.Number:
		later = sender.Number > own.Number
	case sender.ID == own.ID:
		return StandingSame
	case !sender.At.Equal(own.At):
		later = sender.At.After(own.At)
	}
	switch {
	case !later:
		return StandingEarlier
	case !proven:
		return StandingUnproven
	}
	return StandingLater
}
