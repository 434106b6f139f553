package selection

import (
	"cmp"
	"slices"
	"time"

	"pgha/internal/ops/restore/locate"
	"pgha/internal/pg/pgbackrest"
)

// The times of backups and of restores come from a node's clock, which may have been wrong. The order of the WAL and the times of its
// files are independent evidence.

// CompareBackups orders the backups of one archive from old to new.
func CompareBackups(a, b pgbackrest.Backup) int {
	return cmp.Or(cmp.Compare(a.To.Timeline, b.To.Timeline), cmp.Compare(a.StopLSN, b.StopLSN), a.Stop.Compare(b.Stop))
}

// redateBackups gives a backup the time of its last WAL file if its own time cannot be right. The backups must be in order.
// A date only proposes a backup: [Plan.FindStop] checks its position.
func (a *archive) redateBackups() {
	original := false // the file times do not stem from a later copy of the repository
	for i, b := range a.backups {
		archived, ok := a.Segments[b.To]
		switch delay := archived.Sub(b.Stop); {
		case !ok: // without its last WAL file, nothing contradicts its date
		case delay.Abs() <= locate.MaxPause:
			original = true
		case delay < 0 || original:
			a.backups[i].Start, a.backups[i].Stop = b.Start.Add(delay), archived
		}
	}
	// If the storage shares a fast clock, only later files show by when a backup had ended. All others have an older one to stand in.
	oldest := a.backups[0]
	for file, archived := range a.Segments {
		later := file.Timeline >= oldest.To.Timeline && SegmentBefore(oldest.To, file)
		if later && oldest.Stop.Sub(archived) > locate.MaxPause && archived.Before(a.backups[0].Stop) {
			a.backups[0].Start, a.backups[0].Stop = archived, archived
		}
	}
}

// forksByOtherClocks returns the restores with other times, where the archive or a later restore contradicts the recorded ones.
// Nothing tells which clock was right.
func forksByOtherClocks(forks []Fork, eras []pgbackrest.TimelineSpan) []Fork {
	out := slices.Clone(forks)
	for i, fork := range slices.Backward(forks) {
		for _, era := range eras {
			switch {
			case era.Timeline == fork.To && fork.At.Sub(era.Start) > locate.MaxPause:
				out[i].At = era.Start.Add(-time.Second)
			case era.Timeline == fork.From && era.End.Sub(fork.At) > locate.MaxPause:
				out[i].At = era.End.Add(time.Second)
			}
		}
		if i+1 < len(out) && out[i].At.After(out[i+1].At) {
			out[i].At = out[i+1].At
		}
	}
	return out
}

// addRivals adds the timeline that was active at the plan's time according to [forksByOtherClocks], if that is another one.
func (s Selector) addRivals(p *Plan, a *archive, eras []pgbackrest.TimelineSpan, forks []Fork) {
	evidence := eras
	if a.copiedLater() {
		evidence = nil
	}
	recorded := decideHistories(a.Archive, eras, forks, p.To.At, s.SegmentSize)
	for _, h := range decideHistories(a.Archive, eras, forksByOtherClocks(forks, evidence), p.To.At, s.SegmentSize) {
		cov, err := a.coverageOf(h.Timeline, s.SegmentSize, "")
		if err == nil && !slices.ContainsFunc(recorded, func(r History) bool { return r.Timeline == h.Timeline }) {
			p.rivals = append(p.rivals, a.candidates(cov.backups, h, s.SegmentSize)...)
		}
	}
}
