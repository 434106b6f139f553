package integrity

import (
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/base/fsx"
	"pgha/internal/node/datasafety"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/datacheck"
)

const (
	verifyInterval = 7 * 24 * time.Hour
	// recheckInterval applies to a damaged node, which an operator may have repaired by hand.
	recheckInterval = 24 * time.Hour
	// maxSkipped makes every fourth verification read the pages itself, because a backup accepts zeroed pages.
	maxSkipped = 3
)

// decideDue reports whether a node needs its routine verification.
func decideDue(state api.DataState, now time.Time) bool {
	if state.IsDamaged() {
		return !age.Within(state.Verified, now, recheckInterval)
	}
	return !age.Within(state.Verified, now, verifyInterval)
}

// decideSkip reports whether a scheduled verification may rely on a backup for a node's checksums.
func decideSkip(state api.DataState, checksums bool, now time.Time) bool {
	return checksums && !state.IsDamaged() && state.Skipped < maxSkipped && age.Within(state.BackupRead, now, verifyInterval)
}

// exclusionReason says why a data node cannot be verified now, or returns "".
func exclusionReason(m switchover.Member, primary string) string {
	switch {
	case !m.Reachable:
		return "its pgha does not answer"
	case m.Version != api.Version:
		return "it runs another version of pgha"
	case m.Name == primary:
		return ""
	case m.Postgres == "" && !m.Streaming:
		return "its PostgreSQL is not running"
	case !m.Streaming:
		return "it does not stream from " + primary
	}
	return m.Replays
}

// outcome is what a verification has learned about one node.
type outcome struct {
	started  time.Time
	before   api.DataState // at that time
	server   datacheck.Server
	compared bool
	// lacksNode means that another data node did not take part. It may have the rows that this one has lost.
	lacksNode bool
	// sizesOnly means that its pages were not read. byBackup means that a backup has read them instead.
	sizesOnly, byBackup bool
	damage              []datacheck.Finding
}

// decideState returns a node's state after a verification. Only one that has read the node since its damage became known can end it.
func decideState(state api.DataState, o outcome) api.DataState {
	state.Intact = age.Credible(state.Intact, o.started) // a future date would vouch for backups that were taken since
	coversAll := o.compared && !o.lacksNode
	learnedMore := state.Reported != o.before.Reported || !fsx.SameJSON(state.Damage, o.before.Damage)
	if o.sizesOnly && !o.byBackup || learnedMore && state.IsDamaged() {
		all := datacheck.Findings{}
		all.Add(slices.Concat(state.Damage, o.damage)...)
		for _, damage := range all {
			state.Damage = damage
		}
		if !o.sizesOnly && len(o.damage) > 0 {
			state.Reported = ""
		}
		state.MayLackMore = state.MayLackMore && !coversAll
		return state
	}
	next := api.DataState{
		Verified: o.started, Intact: state.Intact, BackupRead: state.BackupRead, Damage: o.damage,
		NoChecksums: !o.server.Checksums, NotCompared: !o.compared, ChecksumFailures: o.server.ChecksumFailures,
	}
	next.MayLackMore = !coversAll && (datasafety.LacksRows(state) || state.MayLackMore)
	switch {
	case o.byBackup:
		next.Skipped = state.Skipped + 1
		next.ChecksumFailures = state.ChecksumFailures
	case o.compared && len(o.damage) == 0:
		next.Intact = o.started
	}
	return next
}
