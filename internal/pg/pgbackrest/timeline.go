package pgbackrest

import (
	"maps"
	"math"
	"slices"
	"time"

	"pgha/internal/base/wal"
)

// TimelinePath maps a timeline and its ancestors to the LSN at which recovery leaves each. Backups and WAL on branches that a
// PITR abandoned are not on the path.
type TimelinePath map[uint32]uint64

// NewestTimeline returns the highest timeline in the history files and backups.
func (a Archive) NewestTimeline(backups []Backup) uint32 {
	newest := uint32(1)
	for timeline := range a.Forks {
		newest = max(newest, timeline)
	}
	for _, b := range backups {
		newest = max(newest, b.To.Timeline)
	}
	return newest
}

// Union is the WAL of two repositories. A file that both have counts as archived at the earlier time.
func (a Archive) Union(b Archive) Archive {
	forks := map[uint32]wal.Fork{}
	maps.Copy(forks, b.Forks)
	maps.Copy(forks, a.Forks)
	return Archive{Segments: earliest(a.Segments, b.Segments), Forks: forks, HistoryTimes: earliest(a.HistoryTimes, b.HistoryTimes)}
}

func earliest[K comparable](a, b map[K]time.Time) map[K]time.Time {
	if len(a) == 0 {
		return b
	}
	out := maps.Clone(a)
	for key, at := range b {
		if other, found := out[key]; !found || at.Before(other) {
			out[key] = at
		}
	}
	return out
}

// LastFileStart is the WAL position at which the last file of a timeline begins; 0 if it has none.
func (a Archive) LastFileStart(timeline uint32, size uint64) (start uint64) {
	for s := range a.Segments {
		if s.Timeline == timeline {
			start = max(start, s.Start(size))
		}
	}
	return start
}

// PathTo returns the path to the end of a timeline. If a history file is missing, all earlier timelines count as part of the path.
func (a Archive) PathTo(timeline uint32) TimelinePath {
	p := TimelinePath{timeline: math.MaxUint64}
	for at := timeline; at > 1; {
		fork, known := a.Forks[at]
		if !known || fork.Parent >= at {
			for at--; at > 0; at-- {
				p[at] = math.MaxUint64
			}
			return p
		}
		p[fork.Parent], at = fork.LSN, fork.Parent
	}
	return p
}

// Backups returns the backups that can be recovered along the path.
func (p TimelinePath) Backups(all []Backup) []Backup {
	return slices.DeleteFunc(slices.Clone(all), func(b Backup) bool {
		forkLSN, onPath := p[b.To.Timeline]
		return !onPath || b.StopLSN > forkLSN
	})
}

// Gaps returns the gaps on the path.
func (p TimelinePath) Gaps(all []Gap, size uint64) []Gap {
	return slices.DeleteFunc(slices.Clone(all), func(g Gap) bool {
		forkLSN, onPath := p[g.First.Timeline]
		isAfterFork := forkLSN != math.MaxUint64 && g.First.Number(size) >= forkLSN/size
		return !onPath || isAfterFork
	})
}

// TimelineSpan is the period from when a timeline became the newest until its last WAL was archived.
type TimelineSpan struct {
	Timeline   uint32
	Start, End time.Time

	lastSegment uint64
}

// TimelineSpans returns the spans of all timelines, in order.
func (a Archive) TimelineSpans(backups []Backup, size uint64) []TimelineSpan {
	all := map[uint32]*TimelineSpan{}
	record := func(timeline uint32, at time.Time, file uint64) {
		if all[timeline] == nil {
			all[timeline] = &TimelineSpan{Timeline: timeline, Start: at}
		}
		span := all[timeline]
		if at.Before(span.Start) {
			span.Start = at
		}
		if at.After(span.End) {
			span.End = at
		}
		span.lastSegment = max(span.lastSegment, file)
	}
	floors := a.earliestTimes(size)
	for s, at := range a.Segments {
		if floor := floors[s.Timeline]; floor.Sub(at) > maxArchiveDisorder {
			at = floor
		}
		record(s.Timeline, at, s.Number(size))
	}
	for _, b := range backups {
		start, floor := b.Start, floors[b.From.Timeline]
		// A slow clock dates the backup and its WAL alike. In a copied repository only the backup is early, and rightly so.
		if floor.Sub(start) > maxArchiveDisorder && a.Segments[b.From].Sub(start).Abs() <= maxArchiveDisorder {
			start = floor
		}
		record(b.From.Timeline, start, b.From.Number(size))
	}
	for timeline, at := range a.HistoryTimes {
		if all[timeline] == nil || at.Before(all[timeline].Start) { // each promotion archives all history files again
			record(timeline, at, 0)
		}
	}
	var out []TimelineSpan
	for _, timeline := range slices.Sorted(maps.Keys(all)) {
		span := *all[timeline]
		if n := len(out); n > 0 && !out[n-1].End.Before(span.Start) { // a lost host may archive its last WAL late
			out[n-1].End = span.Start.Add(-time.Second)
		}
		out = append(out, span)
	}
	return out
}

// maxArchiveDisorder is how much earlier than the preceding WAL a file may be dated without a slow clock.
const maxArchiveDisorder = 5 * time.Minute

// earliestTimes returns for each child timeline a time before which it had no WAL: that of its first file or of its parent's last
// one, because either may have been archived late. A slow clock would otherwise move the timeline's start into its parent's period.
func (a Archive) earliestTimes(size uint64) map[uint32]time.Time {
	last := map[uint32]uint64{}
	for s := range a.Segments {
		last[s.Timeline] = max(last[s.Timeline], s.Number(size))
	}
	out := map[uint32]time.Time{}
	for timeline, fork := range a.Forks {
		out[timeline] = a.Segments[wal.SegmentAt(timeline, fork.LSN/size, size)]
		if parent := a.Segments[wal.SegmentAt(fork.Parent, last[fork.Parent], size)]; parent.Before(out[timeline]) {
			out[timeline] = parent
		}
	}
	return out
}

// SpanAt returns the span whose timeline a recovery to the given time should follow. It prefers a child that continues its
// parent, as after a failover, because a timeline starts shortly before its first WAL is archived. If the parent has WAL that the
// child lacks, it stays on the parent.
func (a Archive) SpanAt(spans []TimelineSpan, at time.Time, size uint64) (span TimelineSpan) {
	for i, next := range spans {
		fork, known := a.Forks[next.Timeline]
		hasBegun := !at.Before(next.Start)
		isFailover := known && fork.Parent == span.Timeline && !fork.Targeted
		continues := isFailover && span.lastSegment <= fork.LSN/size
		isBetterSibling := at.Before(span.Start) && a.supersedes(next, span)
		if i == 0 || hasBegun || continues || isBetterSibling {
			span = next
		}
	}
	return span
}

// supersedes reports whether next is the better of two children for a time on their parent: it has more of the parent's WAL, or as much
// and began first. A fenced node archives such a second child if its promotion ends although the last primary has returned.
func (a Archive) supersedes(next, sibling TimelineSpan) bool {
	fork, known := a.Forks[next.Timeline]
	other := a.Forks[sibling.Timeline]
	if !known || fork.Targeted || fork.Parent != other.Parent {
		return false
	}
	return fork.LSN > other.LSN || (fork.LSN == other.LSN && next.Start.Before(sibling.Start))
}

// RestoreCommand returns a restore_command for a server that has all its WAL or can wait for it. PostgreSQL treats a failure of
// this command as the end of the archive.
func RestoreCommand(config, dataDir string) string {
	return Program + " --config=" + config + " --stanza=" + Stanza + ` "--pg1-path=` + dataDir + `" archive-get %f "%p"`
}

// restoreRetryDelays are the seconds between attempts to fetch a WAL file.
const restoreRetryDelays = "1 2 4 8 15 30"

// retryingRestoreCommand returns a restore_command for a server that must replay all WAL. getSource reads the backup's
// repository; getAny reads all repositories, since another may have newer WAL.
//
// Only exit status 1 means the end of the WAL. On any other failure up to 125, PostgreSQL would also finish recovery and accept
// writes, losing the rest; from 126 it aborts. getAny also returns 1 if one repository fails and the others lack the file, so
// only getSource's status counts. pgBackRest writes the command to PostgreSQL's configuration without escaping quotes.
func retryingRestoreCommand(getSource, getAny, delays string) string {
	return "for pause in " + delays + " 0; do " + getSource + " && exit; own=$?; " + getAny +
		" && exit; [ $own = 1 ] && exit 1; sleep $pause; done; exit 255"
}
