// Package locate finds the WAL position of a time, also if the primary's clock was stepped or two primaries' clocks differed.
//
// PostgreSQL ends a recovery at the first commit dated after the target. After a fast clock that is too early. After a slow clock it is
// too late, because later commits look like earlier ones.
//
// Invariants:
//
//   - While commit times increase, apart from the disorder of concurrent commits, the result is where PostgreSQL would stop.
//   - Of several possible positions, one is chosen only if each other is the edge of a step that another step of the same size undid.
//   - The search needs only the WAL and its file times, so it works on the archives of every version of pgha.
package locate

import (
	"slices"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/model/clocks"
)

const (
	// MaxDisorder is how far commit times may go back without a step: a transaction reads the clock before it gets its place in the WAL.
	MaxDisorder = 5 * time.Second
	// MaxPause is the longest time between two commits of a running cluster: even an idle one commits a heartbeat every 4 minutes.
	// A longer pause is an outage or a step forward.
	MaxPause = 5 * time.Minute
	// maxInnerStops limits the offered positions within one period of a wrong clock.
	maxInnerStops = 8
)

// Stop is a possible end of the recovery.
type Stop struct {
	// Position is where the WAL begins that is not replayed.
	Position uint64
	// Last and Next are the times of the transactions before and after it; zero if there is none.
	Last, Next time.Time
}

// Result says where a time lies in the WAL.
type Result struct {
	// Stops has one element unless the time is ambiguous.
	Stops []Stop
	// Floor is set if the WAL ends, is missing or is unreadable before the next transaction. The only stop is then a lower bound.
	Floor bool
	// Stepped means that the stop was chosen among several.
	Stepped bool
	// Ahead is set if the last commit is dated that long after its WAL was archived.
	Ahead time.Duration
	// Unreadable is the first failure to read a file.
	Unreadable error
}

// stamp is a transaction end that the search has read.
type stamp struct {
	pgdata.TransactionEnd
	file     int
	archived time.Time
	// afterHole means that unknown WAL lies between the previous stamp and this one.
	afterHole bool
}

func (s stamp) isPostdated() bool { return s.Time.Sub(s.archived) > clocks.Tolerance }

// offsets are times in the order of the WAL, in microseconds after the target. Boundary k lies between the elements k-1 and k.
// A time.Duration could overflow.
type offsets []int64

const disorder, pause = int64(MaxDisorder / time.Microsecond), int64(MaxPause / time.Microsecond)

func offsetsOf(all []stamp, target time.Time) offsets {
	out := make(offsets, len(all))
	for i, s := range all {
		out[i] = s.Time.UnixMicro() - target.UnixMicro()
	}
	return out
}

// advance returns the time that passes at a boundary. At both ends it counts to the target.
func (o offsets) advance(k int) (passed int64) {
	if k < len(o) {
		passed = o[k]
	}
	if k > 0 {
		passed -= o[k-1]
	}
	return passed
}

func (o offsets) stepsBack(k int) bool { return k > 0 && k < len(o) && o.advance(k) < -disorder }

// stepsOverTarget reports whether the clock was set back from after the target to before it.
func (o offsets) stepsOverTarget(k int) bool { return o.stepsBack(k) && o[k-1] > 0 && o[k] <= 0 }

// isSteady reports whether the clock runs normally at a boundary.
func (o offsets) isSteady(k int) bool { return k < len(o) && !o.stepsBack(k) && o.advance(k) <= pause }

// boundaries returns all boundaries at which the target may lie, in order. There is at least one.
func (o offsets) boundaries() (out []int) {
	passed := false
	for k, offset := range o {
		switch {
		case !passed && offset > 0:
			passed = true
			out = append(out, k)
		case passed && o.stepsBack(k) && offset <= 0:
			passed = false
		case o.stepsBack(k) && o.hidesTarget(k):
			out = append(out, k)
		}
	}
	if !passed {
		out = append(out, len(o))
	}
	return out
}

// hidesTarget reports whether the target may lie at a step back whose two times are on one side of it. Before the target, the clock may
// have fallen behind just after the target. After the target, a fast clock may have been corrected just before it.
func (o offsets) hidesTarget(k int) bool {
	size := -o.advance(k)
	near, direction := k-1, 1 // the time that would be right, and the way to the target
	if o[k] > 0 {
		near, direction = k, -1
	}
	sign := int64(direction)
	for i := near + direction; i >= 0 && i < len(o); i += direction {
		switch {
		case (o[i] > 0) != (o[near] > 0):
			return true
		case sign*(o[i]-o[near]) < 0: // still within the times that occur twice
		case sign*(o[i]-o[i-direction]) >= size/2:
			return false // a step forward matches this step, on the same side of the target
		default:
			return -sign*o[near] < min(size, pause)
		}
	}
	return true
}

// isUndone reports whether a boundary is a step forward, and the nearest step back before or after it has the same size. The commits
// between the two steps then have a wrong clock's times.
func (o offsets) isUndone(k int) bool {
	if k == 0 || k == len(o) || o.advance(k) <= pause {
		return false
	}
	for _, direction := range []int{-1, 1} {
		i := k
		for i > 0 && i < len(o) && !o.stepsOverTarget(i) {
			i += direction
		}
		idle := o.advance(k) + o.advance(i) // the real time that passed at the two steps
		if o.stepsOverTarget(i) && idle >= -disorder && idle <= min(pause, -o.advance(i)/2) {
			return true
		}
	}
	return false
}

// inner returns boundaries between two others at which the target may lie, if the clock was wrong in between.
func (o offsets) inner(from, to int) (out []int) {
	// Steps count as no time, so these are bounds for the true times.
	elapsed := func(k int) int64 {
		if !o.isSteady(k) {
			return 0
		}
		return o.advance(k)
	}
	var before, after int64
	for k := from + 1; k < to; k++ {
		after += elapsed(k)
	}
	for k := from + 1; k < to; k++ {
		after -= elapsed(k)
		tooLate := from > 0 && o[from-1] <= 0 && o[from-1]+before > 0
		tooEarly := to < len(o) && o[to] > 0 && o[to]-after <= 0
		if !tooLate && !tooEarly {
			out = append(out, k)
		}
		before += elapsed(k)
	}
	return spread(out)
}

// spread returns at most maxInnerStops of the boundaries, including the first and the last.
func spread(boundaries []int) []int {
	if len(boundaries) <= maxInnerStops {
		return boundaries
	}
	out := make([]int, maxInnerStops)
	for i := range out {
		out[i] = boundaries[i*(len(boundaries)-1)/(maxInnerStops-1)]
	}
	return out
}

// withWrongPeriods adds the boundaries that are possible if the clock was wrong at the target itself.
func (o offsets) withWrongPeriods(found []int) []int {
	edges := slices.Clone(found)
	for k := range o {
		if o.stepsOverTarget(k) {
			edges = append(edges, k)
		}
	}
	slices.Sort(edges)
	out := slices.Clone(edges)
	for i := 1; i < len(edges); i++ {
		out = append(out, o.inner(edges[i-1], edges[i])...)
	}
	// The steps exceed a pause, so a time this near the target is right, and shows on which side the target lies.
	out = slices.DeleteFunc(out, func(k int) bool {
		if slices.Contains(found, k) {
			return false
		}
		nextIsJustBefore := -pause < o[k] && o[k] <= 0
		return nextIsJustBefore || (0 < o[k-1] && o[k-1] < pause) // or the previous one is just after the target
	})
	slices.Sort(out)
	return slices.Compact(out)
}

// decideStop returns where a recovery to a time ends.
func decideStop(all []stamp, target time.Time) (out Result) {
	o := offsetsOf(all, target)
	found := o.boundaries()
	if k := found[len(found)-1]; isStillAhead(all, k) && o.advance(k) > pause {
		found = append(found, len(all))
	}
	steady := slices.ContainsFunc(found, o.isSteady)
	switch rest := slices.DeleteFunc(slices.Clone(found), o.isUndone); {
	case len(found) == 1: // the time is not ambiguous
	case steady && len(rest) == 1:
		found, out.Stepped = rest, true
	case !steady:
		found = o.withWrongPeriods(found)
	}
	found = withPostdated(all, found, target)
	found = withDistinctData(all, found)
	for _, k := range found {
		out.Stops = append(out.Stops, stopAt(all, k))
	}
	if k := found[0]; len(found) == 1 {
		out.Floor = k == len(all) || all[k].afterHole
		if k > 0 && all[k-1].isPostdated() {
			out.Ahead = all[k-1].Time.Sub(all[k-1].archived)
		}
	}
	return out
}

// withPostdated adds boundaries in the file that was being written at the target, if the clock was fast at the first possible stop.
// A step that is smaller than a pause, or far from the target, shows only in the file times. If all commits are postdated, the storage's
// clock is the likelier cause.
func withPostdated(all []stamp, found []int, target time.Time) []int {
	o, stop := offsetsOf(all, target), found[0]
	if stop == len(all) {
		return found
	}
	last := stop // the later in its file a commit is, the more of the offset it shows
	for o.isSteady(last+1) && all[last+1].file == all[stop].file {
		last++
	}
	wasRight := slices.ContainsFunc(all, func(s stamp) bool { return !s.Time.After(s.archived) })
	if !all[last].isPostdated() || !wasRight {
		return found
	}
	first := slices.IndexFunc(all, func(s stamp) bool { return !s.archived.Before(target) })
	if first < 0 { // file times are rounded down
		first = len(all) - 1
		if !all[first].isPostdated() {
			return found
		}
	}
	var inFile []int
	for k := max(first, stop); k < len(all) && all[k].file == all[first].file && !o.stepsBack(k); k++ {
		inFile = append(inFile, k, k+1)
	}
	out := slices.Concat(found, spread(slices.Compact(inFile)))
	slices.Sort(out)
	return slices.Compact(out)
}

// isStillAhead reports whether the file times show that the clock went ahead at a boundary.
func isStillAhead(all []stamp, k int) bool {
	if k >= len(all) || !all[k].isPostdated() {
		return false
	}
	return k == 0 || !all[k-1].isPostdated()
}

// withDistinctData drops each boundary that only rollbacks separate from the previous one.
func withDistinctData(all []stamp, found []int) []int {
	out := []int{found[0]}
	for i, k := range found[1:] {
		mayHaveCommit := slices.ContainsFunc(all[found[i]:k], func(s stamp) bool { return !s.Abort || s.afterHole })
		endsInHole := k < len(all) && all[k].afterHole
		if mayHaveCommit || endsInHole {
			out = append(out, k)
		}
	}
	return out
}

func stopAt(all []stamp, k int) (s Stop) {
	if k > 0 {
		s.Position, s.Last = all[k-1].LSN+1, all[k-1].Time
	}
	if k < len(all) && !all[k].afterHole {
		s.Position, s.Next = all[k].LSN, all[k].Time
	}
	return s
}
