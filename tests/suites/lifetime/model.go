package lifetime

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// rows is a set of write IDs.
type rows map[int64]bool

// write is a client's transaction. An acknowledged write committed between sent and ended; any other write may have.
type write struct {
	id           int64
	sent, ended  time.Time
	acknowledged bool
}

// branch is the database from one restore or forced site move to the next. A failover keeps all commits, and starts no branch.
type branch struct {
	start time.Time
	base  rows // the restored rows
	// keptUntil is set after a total loss or a forced site move: later commits of the branch may be lost.
	keptUntil time.Time
}

// model knows the rows that clients saw at each time. It uses the clients' clock, and neither LSNs nor timelines.
type model struct {
	writes   []write
	branches []branch
}

func newModel() *model { return &model{branches: []branch{{}}} }

// state is the content of a branch at one unknown instant between from and to.
type state struct {
	branch   int
	from, to time.Time
}

var endOfTime = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

func (m *model) currentBranch() int { return len(m.branches) - 1 }

// finalState returns the state with all commits of a branch.
func finalState(branch int) []state { return []state{{branch, endOfTime, endOfTime}} }

// statesAt returns the correct results of a restore to a time. Between the last commit of a branch and the first commit
// of the next one, clients cannot know which branch is current, so both are correct.
func (m *model) statesAt(t time.Time) []state {
	before, after := 0, m.currentBranch()
	for _, w := range m.writes {
		if w.acknowledged && !w.ended.After(t) {
			before = max(before, m.branchAt(w.ended))
		}
		if w.acknowledged && !w.sent.Before(t) {
			after = min(after, m.branchAt(w.ended))
		}
	}
	var states []state
	for b := before; b <= after; b++ {
		states = append(states, state{b, t, t})
	}
	return states
}

func (m *model) branchAt(t time.Time) int {
	b := m.currentBranch()
	for m.branches[b].start.After(t) {
		b--
	}
	return b
}

// recordLoss records a total loss or a forced site move, which keeps all commits up to a time.
func (m *model) recordLoss(keptUntil time.Time) {
	m.branches[m.currentBranch()].keptUntil = keptUntil
}

// fork records a restore of the cluster whose server started at start and now has the rows got.
// It returns the restored rows, without those written since, for the caller to check.
func (m *model) fork(start time.Time, got rows) rows {
	base := maps.Clone(got)
	for _, w := range m.writes {
		if !w.ended.Before(start) {
			delete(base, w.id)
		}
	}
	m.branches = append(m.branches, branch{start: start, base: base})
	return base
}

// filter returns the model of a subset of the writes, such as those to one table.
func (m *model) filter(keep func(id int64) bool) *model {
	subset := &model{writes: slices.DeleteFunc(slices.Clone(m.writes), func(w write) bool { return !keep(w.id) })}
	for _, b := range m.branches {
		b.base = maps.Clone(b.base)
		maps.DeleteFunc(b.base, func(id int64, _ bool) bool { return !keep(id) })
		subset.branches = append(subset.branches, b)
	}
	return subset
}

// check returns an error unless got is one of the states.
func (m *model) check(got rows, want []state) error {
	errs := []error{errors.New("the rows differ from the model")}
	for _, s := range want {
		missing, extra := m.compare(got, s)
		if len(missing)+len(extra) == 0 {
			return nil
		}
		errs = append(errs, fmt.Errorf("on branch %d: missing %s; unexpected %s", s.branch, m.describe(missing), m.describe(extra)))
	}
	return errors.Join(errs...)
}

func (m *model) compare(got rows, s state) (missing, extra rows) {
	b := m.branches[s.branch]
	if !b.keptUntil.IsZero() && b.keptUntil.Before(s.from) {
		s.from = b.keptUntil
	}
	missing, extra = rows{}, maps.Clone(got)
	expect := func(id int64, required bool) {
		delete(extra, id)
		if required && !got[id] {
			missing[id] = true
		}
	}
	for id := range b.base {
		expect(id, true)
	}
	possible := slices.DeleteFunc(slices.Clone(m.writes), func(w write) bool { return w.sent.After(s.to) || !m.mayBeOnBranch(w, s.branch) })
	for _, w := range possible {
		if got[w.id] && w.sent.After(s.from) {
			s.from = w.sent // recovery skips no commit, so it got at least this far
		}
	}
	for _, w := range possible {
		expect(w.id, w.acknowledged && !w.ended.After(s.from))
	}
	return missing, extra
}

func (m *model) mayBeOnBranch(w write, branch int) bool {
	last := m.branchAt(w.ended)
	return branch == last || !w.acknowledged && m.branchAt(w.sent) <= branch && branch < last
}

// describe formats the number of rows and their times, which locate them in the logs.
func (m *model) describe(ids rows) string {
	var times []time.Time
	for _, w := range m.writes {
		if ids[w.id] {
			times = append(times, w.ended)
		}
	}
	if len(times) == 0 {
		return fmt.Sprintf("%d rows", len(ids))
	}
	first, last := slices.MinFunc(times, time.Time.Compare), slices.MaxFunc(times, time.Time.Compare)
	return fmt.Sprintf("%d rows, written from %s (branch %d) to %s (branch %d)",
		len(ids), formatTimestamp(first), m.branchAt(first), formatTimestamp(last), m.branchAt(last))
}

// formatTimestamp formats a time for --to and for SQL.
func formatTimestamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.999999-07") }
