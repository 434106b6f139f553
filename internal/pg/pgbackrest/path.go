package pgbackrest

import (
	"maps"
	"math"
	"slices"
	"time"
)

// Path is how the WAL gets to the end of a timeline: the timelines that it comes through,
// each with where it leaves it, in bytes. Whoever has gone back has left timelines that
// lead elsewhere: their backups and their WAL are no part of it.
type Path map[uint32]uint64

// Newest is the timeline that was begun last, by the histories that are there and the
// backups.
func (a Archive) Newest(backups []Backup) uint32 {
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
	forks := map[uint32]Fork{}
	maps.Copy(forks, b.Forks)
	maps.Copy(forks, a.Forks)
	return Archive{Segments: earliest(a.Segments, b.Segments), Forks: forks, Begun: earliest(a.Begun, b.Begun)}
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
			start = max(start, s.number(size)*size)
		}
	}
	return start
}

// PathTo is the path to the end of a timeline. What came before one whose history is
// missing is not known, and counts as part of it.
func (a Archive) PathTo(timeline uint32) Path {
	p := Path{timeline: math.MaxUint64}
	for at := timeline; at > 1; {
		fork, known := a.Forks[at]
		if !known || fork.Parent >= at {
			for at--; at > 0; at-- {
				p[at] = math.MaxUint64
			}
			return p
		}
		p[fork.Parent], at = fork.At, fork.Parent
	}
	return p
}

// Backups are those from which the path can be followed to its end.
func (p Path) Backups(all []Backup) []Backup {
	return slices.DeleteFunc(slices.Clone(all), func(b Backup) bool {
		left, on := p[b.To.Timeline]
		return !on || b.End > left
	})
}

// Gaps are those that lie on the path.
func (p Path) Gaps(all []Gap, size uint64) []Gap {
	return slices.DeleteFunc(slices.Clone(all), func(g Gap) bool {
		left, on := p[g.First.Timeline]
		return !on || g.First.number(size) >= left/size && left != math.MaxUint64
	})
}

// Era is a timeline, by what a store has of it: from when on it was the newest one, and when its
// last WAL was stored.
type Era struct {
	Timeline     uint32
	Begun, Ended time.Time

	last uint64 // WAL file
}

// Eras are the timelines of an archive, in order.
func (a Archive) Eras(backups []Backup, size uint64) []Era {
	all := map[uint32]*Era{}
	note := func(timeline uint32, at time.Time, file uint64) {
		if all[timeline] == nil {
			all[timeline] = &Era{Timeline: timeline, Begun: at}
		}
		e := all[timeline]
		if at.Before(e.Begun) {
			e.Begun = at
		}
		if at.After(e.Ended) {
			e.Ended = at
		}
		e.last = max(e.last, file)
	}
	for s, at := range a.Segments {
		note(s.Timeline, at, s.number(size))
	}
	for _, b := range backups {
		note(b.From.Timeline, b.Start, b.From.number(size))
	}
	for timeline, at := range a.Begun {
		if all[timeline] == nil || at.Before(all[timeline].Begun) { // each promotion stores all histories again
			note(timeline, at, 0)
		}
	}
	var out []Era
	for _, timeline := range slices.Sorted(maps.Keys(all)) {
		e := *all[timeline]
		if n := len(out); n > 0 && !out[n-1].Ended.Before(e.Begun) { // a host that was lost may store its last WAL late
			out[n-1].Ended = e.Begun.Add(-time.Second)
		}
		out = append(out, e)
	}
	return out
}

// EraAt is the one of [Archive.Eras] that leads to a time. It may have gone on in the next one, as
// after a failover, which had begun a little before its first WAL was stored. One that was left with
// WAL that the next one lacks is followed alone.
func (a Archive) EraAt(eras []Era, at time.Time, size uint64) (e Era) {
	for i, next := range eras {
		fork, known := a.Forks[next.Timeline]
		goesOn := known && fork.Parent == e.Timeline && !fork.Back && e.last <= fork.At/size
		if i == 0 || !at.Before(next.Begun) || goesOn {
			e = next
		}
	}
	return e
}

// GetCommand is the restore_command of a server in a data directory that has all of its WAL, or
// can wait for it: PostgreSQL takes a store that fails for one that has no more.
func GetCommand(config, dataDir string) string {
	return Program + " --config=" + config + " --stanza=" + Stanza + ` "--pg1-path=` + dataDir + `" archive-get %f "%p"`
}

// pauses are those between the tries to get a WAL file, in seconds.
const pauses = "1 2 4 8 15 30"

// insist is the restore_command of a server that has to get to the end of the WAL, by one that
// asks its own repository, and one that asks all: another may have newer WAL.
//
// Status 1 alone says that there is no more. With another one up to 125 PostgreSQL would end
// its recovery there and take writes, without the rest; from 126 on it stops. Asked for all,
// pgBackRest says 1 as well where one has failed and the others lack the file, so the own one
// has to say it. This stands in PostgreSQL's settings, where pgBackRest doubles no quote.
func insist(own, all, pauses string) string {
	return "for pause in " + pauses + " 0; do " + own + " && exit; own=$?; " + all + " && exit; [ $own = 1 ] && exit 1; sleep $pause; done; exit 255"
}
