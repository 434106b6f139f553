package logs

import (
	"slices"
	"time"
)

// Merge merges logs by time. Each log keeps its own order, even if its clock was set back. Ties go to the earlier argument.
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

// earliest returns the index of the list with the oldest first element, or -1 if all are empty.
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

// reorderBuffer orders live records from several nodes. It delays each record so that older records can still arrive.
type reorderBuffer struct {
	delay time.Duration
	logs  [][]arrival // by node
}

type arrival struct {
	Record
	at time.Time
}

func (b *reorderBuffer) add(log int, r Record, now time.Time) {
	b.logs[log] = append(b.logs[log], arrival{r, now})
}

// popReady removes and returns the records whose delay has elapsed, along with all older records.
func (b *reorderBuffer) popReady(now time.Time) (out []Record) {
	due := func(l []arrival) bool { return len(l) > 0 && now.Sub(l[0].at) >= b.delay }
	for slices.ContainsFunc(b.logs, due) {
		i := earliest(b.logs, func(a arrival) time.Time { return a.Time })
		out, b.logs[i] = append(out, b.logs[i][0].Record), b.logs[i][1:]
	}
	return out
}
