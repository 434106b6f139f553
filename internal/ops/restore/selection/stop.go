package selection

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/locate"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
)

// A restore to a time reads the WAL around that time, and gives PostgreSQL a position. Package locate has the rules.

// offer is a position that a refusal proposes instead of a time.
type offer struct {
	locate.Stop
	to target.Position
}

// offers returns the stops that a backup reaches.
func (w *WALReader) offers(stops []locate.Stop) (out []offer) {
	for _, s := range stops {
		if s.Position < w.oldest.StopLSN {
			s = locate.Stop{Position: w.oldest.StopLSN}
		}
		out = append(out, offer{s, target.Position{LSN: s.Position, Timeline: w.from.Timeline, Archive: w.from.source.formerName}})
	}
	return slices.Compact(out)
}

// refuseClock is the refusal of a time that does not identify one state.
// The offer whose last commit is nearest to what the primary's clock showed comes first.
func (p Plan) refuseClock(offers []offer) error {
	shown := p.To.At.Add(p.misdatedBy)
	offers = slices.SortedStableFunc(slices.Values(offers), func(a, b offer) int {
		return cmp.Compare(shown.Sub(a.Last).Abs(), shown.Sub(b.Last).Abs())
	})
	var text strings.Builder
	for _, o := range offers {
		place := "at the end of the oldest backup"
		if !o.Last.IsZero() {
			place = "after the commit dated " + message.Time(o.Last)
		}
		if !o.Next.IsZero() {
			place += ", before the commit dated " + message.Time(o.Next)
		}
		fmt.Fprintf(&text, "\n  --to %s  (%s)", o.to, place)
	}
	return cluster.Errorf(cluster.CodeConflict,
		"a clock was wrong or was stepped, so %s does not identify one state. Repeat the command with one of these positions:%s\n"+
			"Check the data in a temporary instance first", p.To, text.String())
}

// LaterBackupError means that a backup ends after the target, although it is dated before it.
type LaterBackupError struct {
	error
	Target uint64 // the WAL position of the target
}

// Unwrap returns the refusal for the operator.
func (e LaterBackupError) Unwrap() error { return e.error }

// FindStop returns the one place of the plan's time on a candidate's timeline, or refuses the time.
func (p Plan) FindStop(ctx context.Context, c Candidate, dataDir string) (locate.Result, error) {
	now := p.clock.Correct(time.Now())
	w := p.OpenWAL(c, dataDir)
	found := w.locate(ctx, p.To.At, now)
	if p.misdatedBy != 0 { // the operator may have read the time from either clock
		for _, stop := range w.locate(ctx, p.To.At.Add(p.misdatedBy), now).Stops {
			if !slices.Contains(found.Stops, stop) {
				found.Stops = append(found.Stops, stop)
			}
		}
	}
	offers, ambiguous := w.offers(found.Stops), len(found.Stops) > 1
	// Another timeline may have a different state at that time.
	others := p.rivals
	if ambiguous {
		others = slices.Concat(p.Candidates, others)
	}
	seen := map[uint32]bool{c.Timeline: true}
	for _, other := range others {
		if seen[other.Timeline] {
			continue
		}
		seen[other.Timeline] = true
		rival := p.OpenWAL(other, dataDir)
		for _, o := range rival.offers(rival.locate(ctx, p.To.At, now).Stops) {
			if !slices.ContainsFunc(offers, func(known offer) bool { return known.Stop == o.Stop }) {
				offers, ambiguous = append(offers, o), true
			}
		}
	}
	position, isExact := found.Stops[0].Position, !found.Floor
	precedesAllBackups := isExact && position < w.oldest.StopLSN
	precedesThisBackup := isExact && position < c.StopLSN
	switch {
	case ctx.Err() != nil:
		return found, context.Cause(ctx)
	case ambiguous, precedesAllBackups:
		return found, p.refuseClock(offers)
	case precedesThisBackup:
		return found, LaterBackupError{p.refuseClock(offers), position}
	}
	return found, nil
}
