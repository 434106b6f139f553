package gate

import (
	"cmp"
	"slices"
)

// Commits states where the acknowledged commits are, once the last primary is fenced. It is the one analysis of data loss: the
// gate, the status, a manual failover, a recovery and the record of a failover all use it. docs/design/fencing.md has the proof.
type Commits struct {
	// Async is set if replication is asynchronous, so that only Last is sure to have every acknowledged commit.
	Async bool
	// Last is the last node whose gate was open. It has every acknowledged commit.
	Last string
	// Standbys each have every acknowledged commit.
	Standbys []string
	// AnyOf is set in strict mode without a synchronous standby. Each acknowledged commit is on at least one of these nodes.
	AnyOf []string
}

// NewCommits evaluates the lease record and the sync key.
func NewCommits(r Record, sync Sync, async bool) Commits {
	c := Commits{Async: async, Last: cmp.Or(r.LastOpened, r.Owner)}
	if !async && sync.Leader == c.Last && sync.Quorum == 0 {
		c.Standbys, c.AnyOf = sync.Standbys, sync.Strict
	}
	return c
}

// Commits evaluates the view. Without a record, no node is known to have the commits.
func (v View) Commits() Commits {
	if v.Record == nil {
		return Commits{Async: !v.Synchronous}
	}
	return NewCommits(*v.Record, v.Sync, !v.Synchronous)
}

// Copy describes the WAL of a node that answers.
type Copy struct {
	WAL    Position
	Behind bool // it ends before the watermark
	Grows  bool // the node still receives or replays WAL, so its disk may have more
}

// DecideLoss returns what the promotion of the named node would lose. copies has the nodes that answer, by name.
func (c Commits) DecideLoss(name string, copies map[string]Copy) Loss {
	own := copies[name]
	// The WAL of two nodes on one timeline differs only in its length.
	mayHaveMore := func(other string) bool {
		theirs := copies[other]
		isKnown := theirs.WAL.LSN != 0 && !theirs.Grows && theirs.WAL.Timeline == own.WAL.Timeline
		return other != name && (!isKnown || theirs.WAL.LSN > own.WAL.LSN)
	}
	switch {
	case own.Behind:
		return LossMissing
	case name == c.Last, slices.Contains(c.Standbys, name):
		return LossNone
	case len(c.AnyOf) > 0 && !slices.ContainsFunc(c.AnyOf, mayHaveMore): // of the nodes that could confirm commits, none has more WAL
		return LossNone
	case c.Async:
		return LossAsync
	}
	return LossUnverified
}
