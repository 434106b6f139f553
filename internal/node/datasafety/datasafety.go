// Package datasafety decides whether a node's data may be rewound, replaced or deleted. Its callers gather the facts, and obey the verdict.
//
// Invariants:
//
//   - Data that may have acknowledged rows which the primary lacks is lost only by an operator's command.
//   - A check that could not finish is such a doubt.
//   - Without such a doubt, nothing is kept: a rejoin on healthy disks is a plain rewind, or a copy if a rewind would be wrong.
package datasafety

import (
	"errors"
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/datacheck"
)

// Action is what happens to the data. assets/launcher/pgha_keep.py has the same values.
type Action string

// The values of [Action].
const (
	Stay      Action = "stay"    // in place, unchanged
	MoveAside Action = "aside"   // until an operator deletes it
	Replace   Action = "replace" // moved aside until a new copy has started
	Rewind    Action = "rewind"
	Delete    Action = "delete"
)

// Occasion is the reason for the question. The launcher sends the first four.
type Occasion string

// The values of [Occasion].
const (
	Diverged     Occasion = "diverged"    // the node cannot follow the primary without a rewind
	HiddenFork   Occasion = "hidden-fork" // like Diverged, but pg_rewind would not find the fork
	FailedRewind Occasion = "failed-rewind"
	Cleanup      Occasion = "cleanup" // the data is an earlier copy beside the one in use
	Reinit       Occasion = "reinit"  // a command copies the primary to the node
	Revert       Occasion = "revert"  // a restore or the rollback of a major upgrade gives up the present state
)

// Facts is the complete input of [Decide].
type Facts struct {
	Occasion      Occasion
	Node, Primary string
	PrimaryData   api.DataState
	Discard       bool // the operator has passed --discard

	Async     bool // commits need no second node
	Forced    bool // a promotion since the node's timeline was allowed to lose commits
	Restored  bool // a restore has abandoned the node's timeline
	NoCommits bool // the node's WAL has no commit after the fork
	WALHole   bool // the node's pages may be ahead of its readable WAL
	Ahead     bool // the node has replayed WAL that the primary has lost
	Broken    bool // the node's data directory has lost a part, so it was never compared with the primary's
	// LacksChecksums means that only the primary has data checksums. A rewind would turn them on for pages that have none.
	LacksChecksums bool
	// Held means that the primary has lacked rows, or may have, since the node last followed it.
	Held bool
	// Unchecked is the error that kept the node's files from being compared with the primary's.
	Unchecked string
	// AgainstRewind says why a rewind might not give the node exactly the primary's data.
	AgainstRewind string
	// OtherSource means that the data in use was copied from another primary than the one for which this data was given up.
	OtherSource bool
}

// Verdict is the result of [Decide].
type Verdict struct {
	Action Action
	// Reason says why the data is kept or replaced. If a command may proceed, it is a warning or empty.
	Reason string
}

// ErrChecking means that a fact is still being gathered, and that the question must be repeated.
var ErrChecking = errors.New("pgha is still checking the data")

// Refusal returns an error if the data must stay.
func (v Verdict) Refusal() error {
	if v.Action != Stay {
		return nil
	}
	return cluster.Errorf(cluster.CodeConflict, "%s", v.Reason)
}

// LacksRows reports whether a verification has found damage that cannot be rebuilt from the node's own tables.
func LacksRows(state api.DataState) bool {
	state.Reported = "" // it may turn out to be in an index
	return state.NeedsCopy()
}

// Decide returns what may happen to a node's data.
func Decide(f Facts) Verdict {
	switch {
	case f.Occasion == Cleanup:
		return decideCleanup(f)
	case f.Occasion == Revert:
		return decideRevert(f)
	case f.Primary == "":
		return Verdict{Stay, "there is no primary to copy from, and " + f.Node + " may have the last copy of the data: see pgha status"}
	case f.Primary == f.Node:
		return Verdict{Stay, f.Node + " is the primary, which the replicas copy from: switch over first with pgha switchover"}
	case f.Occasion == Reinit:
		return decideReinit(f)
	}
	return decideRejoin(f)
}

func decideCleanup(f Facts) Verdict {
	switch {
	case f.PrimaryData.NeedsCopy():
		return f.stayForDamage()
	case f.OtherSource:
		return Verdict{Stay, "the primary has changed, and may lack commits"}
	}
	return Verdict{Action: Delete}
}

// decideRevert keeps the state that is given up on its primary, and on all nodes if that copy is damaged.
func decideRevert(f Facts) Verdict {
	if !f.Discard && (f.Node == f.Primary || f.PrimaryData.NeedsCopy()) {
		return Verdict{Action: MoveAside}
	}
	return Verdict{Action: Delete}
}

// decideReinit allows the copy of a primary that only lacks pages if the old data is kept, because new commits need a second node.
func decideReinit(f Facts) Verdict {
	switch {
	case f.copyFails(), f.Discard && f.PrimaryData.IsDamaged():
		return f.stayForDamage()
	case f.Discard && f.Ahead:
		return Verdict{Stay, f.doubt() + ": save them (pgha help kept-data), and repeat without --discard"}
	case f.Discard:
		return Verdict{Delete, f.doubt()}
	}
	return Verdict{MoveAside, f.doubt()}
}

// decideRejoin never rewinds from damaged tables: pg_rewind cuts each file to the primary's size, and copies pages unchecked.
// The node's own damage does not count, because other tables may be intact only there.
func decideRejoin(f Facts) Verdict {
	doubt := f.doubt()
	if doubt == "" && f.LacksChecksums {
		doubt = f.Node + " lacks the data checksums of the primary, so a rewind would make its pages invalid"
	}
	switch {
	case f.PrimaryData.NeedsCopy():
		return f.stayForDamage()
	case f.Occasion == Diverged && doubt == "" && f.AgainstRewind == "":
		return Verdict{Action: Rewind}
	case f.copyFails():
		return f.stayForDamage()
	case doubt != "":
		return Verdict{MoveAside, doubt}
	case f.Restored: // the restore has kept the primary's copy
		return Verdict{Delete, f.AgainstRewind}
	}
	return Verdict{Replace, f.AgainstRewind}
}

// doubt says why the node may have acknowledged data that the primary lacks, or returns "".
func (f Facts) doubt() string {
	switch {
	case f.Ahead:
		return f.Node + " has commits that the primary " + f.Primary + " has lost"
	case f.Held, f.PrimaryData.MayLackMore:
		return f.Node + " may have the only copy of rows that are missing on the primary"
	case f.Broken:
		return "the WAL of " + f.Node + " may have the only copy of commits that the primary lacks, which pgha could not check"
	case f.WALHole:
		return "the WAL of " + f.Node + " is damaged, so a rewind cannot find all changed pages"
	case !f.NoCommits && (f.Forced || f.Async && !f.Restored):
		return f.Node + " may have the only copy of commits that an asynchronous or forced failover lost"
	case f.Unchecked != "":
		return "pgha could not check whether the primary has all rows of " + f.Node + api.Paren(f.Unchecked)
	}
	return ""
}

// copyFails reports whether pg_basebackup would stop at the primary's damage.
func (f Facts) copyFails() bool {
	return f.PrimaryData.Reported != "" || slices.ContainsFunc(f.PrimaryData.Damage, func(d datacheck.Finding) bool { return !d.IsLoss() })
}

func (f Facts) stayForDamage() Verdict {
	return Verdict{Stay, fmt.Sprintf("the data on the primary %s is damaged (%s), and %s may have the only intact copy: %s",
		f.Primary, f.PrimaryData.DamageText(), f.Node, api.RepairCommand)}
}
