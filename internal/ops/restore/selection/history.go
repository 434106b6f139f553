package selection

import (
	"fmt"
	"slices"
	"time"

	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
)

// Every restore begins a new timeline, and the repository keeps them all. A restore to a time has to follow the
// timeline that clients used at that time. etcd has the exact times of the restores that the cluster remembers.
// For the others, such as a disaster recovery, the times at which WAL was archived decide.

// ArchiveDelay is how long before a primary's shutdown its last WAL file may seem to have been archived.
const ArchiveDelay = time.Minute

// History is a timeline to follow.
type History struct {
	Timeline uint32
	// Abandoned means that the cluster left the timeline after its last archived commit. Its end is therefore the state at every
	// later time until the next timeline began.
	Abandoned bool
}

// decideHistories returns the timelines on which a time may lie, in the order to try; a zero time is the latest state.
// The result is empty if the archive has no WAL of that period.
func decideHistories(a pgbackrest.Archive, eras []pgbackrest.TimelineSpan, forks []Fork, at time.Time, size uint64) []History {
	if at.IsZero() {
		return []History{{Timeline: eras[len(eras)-1].Timeline}}
	}
	var previous, next Fork // the restores before and after the time; zero if there is none
	for _, t := range forks {
		if !at.After(t.At) {
			next = t
			break
		}
		previous = t
	}
	eras = slices.DeleteFunc(slices.Clone(eras), func(e pgbackrest.TimelineSpan) bool {
		endedEarlier := e.Timeline < previous.To
		beganLater := next.From != 0 && e.Timeline > next.From
		return endedEarlier || beganLater
	})
	var out []History
	for len(eras) > 0 {
		era := a.SpanAt(eras, at, size)
		eras = eras[slices.Index(eras, era)+1:]
		if len(eras) == 0 {
			isArchivedUntilRestore := era.Timeline == next.From && next.At.Sub(era.End) < ArchiveDelay
			return append(out, History{Timeline: era.Timeline, Abandoned: isArchivedUntilRestore})
		}
		fork, known := a.Forks[eras[0].Timeline]
		if isFailover := known && !fork.Targeted && fork.Parent == era.Timeline; !isFailover {
			return append(out, History{Timeline: era.Timeline, Abandoned: known})
		}
		// A failover that lost WAL. If the old primary has no commit after the time, the new one may have served by then.
		out = append(out, History{Timeline: era.Timeline})
	}
	return out
}

// describeAbandoned explains how to restore the last timeline whose end the latest state lacks; "" if there is none.
func describeAbandoned(a pgbackrest.Archive, eras []pgbackrest.TimelineSpan, size uint64) string {
	for _, next := range slices.Backward(eras[1:]) {
		left := a.SpanAt(eras, next.Start.Add(-time.Second), size)
		_, continued := a.PathTo(next.Timeline)[left.Timeline] // as after a failover
		lacksItsEnd := a.Forks[next.Timeline].Targeted || !continued
		if lacksItsEnd && left.Timeline != eras[len(eras)-1].Timeline {
			// File times have whole seconds, so the last commit may be up to a second later.
			end := left.End.Add(time.Second - time.Microsecond)
			return fmt.Sprintf("This state lacks the end of an earlier timeline, which was abandoned at %s: to restore that one, repeat with --to %q",
				message.Time(next.Start), target.Target{At: end})
		}
	}
	return ""
}

// Fork records that a restore switched timelines. A restore to an earlier time must follow the timeline that was active then.
type Fork struct {
	At          time.Time `json:"at"`
	From        uint32    `json:"from"`
	To          uint32    `json:"to"` // the new timeline
	Description string    `json:"what"`
	// Node has the former data in Aside, next to its data directory, until Deleted is set.
	Node    string `json:"node,omitempty"`
	Aside   string `json:"aside,omitempty"`
	Deleted bool   `json:"gone,omitempty"`
}
