package logs

import (
	"slices"
	"time"
)

// Merge puts the records of several logs in the order of their time. Those of one
// log keep theirs, also where its clock was set back; of the same moment, those of
// an earlier log come first.
func Merge(logs ...[]Record) []Record {
	rest, out := slices.Clone(logs), []Record(nil)
	for {
		i := earliest(rest, func(r Record) time.Time { return r.Time })
		if i < 0 {
			return out
		}
		out, rest[i] = append(out, rest[i][0]), rest[i][1:]
	}
}

// earliest returns the list whose first element is the oldest, -1 if all are empty.
func earliest[T any](lists [][]T, at func(T) time.Time) int {
	found := -1
	for i, l := range lists {
		if len(l) > 0 && (found < 0 || at(l[0]).Before(at(lists[found][0]))) {
			found = i
		}
	}
	return found
}

// Newest returns the last n records.
func Newest(records []Record, n int) []Record { return records[max(0, len(records)-n):] }

// window puts records in order that several nodes send as they come: it holds each
// for a while, so that what was written before it can arrive.
type window struct {
	hold time.Duration
	logs [][]arrival // by node
}

type arrival struct {
	Record
	at time.Time
}

func (w *window) add(log int, r Record, now time.Time) {
	w.logs[log] = append(w.logs[log], arrival{r, now})
}

// take returns what has been held for long enough, and what goes before that.
func (w *window) take(now time.Time) (out []Record) {
	due := func(l []arrival) bool { return len(l) > 0 && now.Sub(l[0].at) >= w.hold }
	for slices.ContainsFunc(w.logs, due) {
		i := earliest(w.logs, func(a arrival) time.Time { return a.Time })
		out, w.logs[i] = append(out, w.logs[i][0].Record), w.logs[i][1:]
	}
	return out
}
