package lifetime

import (
	"maps"
	"testing"
	"time"
)

func second(n int64) time.Time { return time.Unix(n, 0) }

func set(ids ...int64) rows {
	r := rows{}
	for _, id := range ids {
		r[id] = true
	}
	return r
}

func TestModel(t *testing.T) {
	m := newModel()
	// Write N lasts from second N to N+2. Write 25 fails.
	for _, id := range []int64{10, 20, 25, 30, 50, 60, 80, 90, 100, 120} {
		m.writes = append(m.writes, write{id, second(id), second(id + 2), id != 25})
	}
	if base := m.fork(second(40), set(10, 50)); !maps.Equal(base, set(10)) { // a restore to second 15
		t.Errorf("restored rows: got %v, want only 10", base)
	}
	m.fork(second(70), set(10, 20, 30)) // undo
	m.loseAfter(second(85))
	m.fork(second(110), set(10, 20, 30, 80, 90))

	for _, c := range []struct {
		name         string
		want         []state
		right, wrong []rows
	}{
		{"abandoned branch", m.at(second(15)), []rows{set(10)}, []rows{set(), set(10, 20), set(10, 999)}},
		{"commit in progress", m.at(second(21)), []rows{set(10), set(10, 20)}, []rows{set(20), set(10, 20, 25)}},
		{"failed write", m.at(second(29)), []rows{set(10, 20), set(10, 20, 25)}, []rows{set(10)}},
		{"during a restore", m.at(second(38)), []rows{set(10, 20, 30), set(10)}, []rows{set(10, 20), set(10, 50)}},
		{"after a restore", m.at(second(55)), []rows{set(10, 50)}, []rows{set(50), set(10, 20, 30), set(10, 25, 50)}},
		{"undo", endOf(0), []rows{set(10, 20, 30)}, []rows{set(10), set(10, 20), set(10, 20, 30, 50)}},
		{"restore point", []state{{1, second(55), second(65)}}, []rows{set(10, 50), set(10, 50, 60)}, []rows{set(10)}},
		{
			"total loss", endOf(2),
			[]rows{set(10, 20, 30, 80), set(10, 20, 30, 80, 90, 100)}, []rows{set(10, 20, 30), set(10, 20, 30, 80, 100)},
		},
		{"after a total loss", m.at(second(130)), []rows{set(10, 20, 30, 80, 90, 120)}, []rows{set(10, 20, 30, 80, 120)}},
		{"no state", nil, nil, []rows{set()}},
	} {
		for _, got := range c.right {
			if err := m.check(got, c.want); err != nil {
				t.Errorf("%s: %v is rejected: %v", c.name, got, err)
			}
		}
		for _, got := range c.wrong {
			if m.check(got, c.want) == nil {
				t.Errorf("%s: %v is accepted", c.name, got)
			}
		}
	}

	table := m.only(func(id int64) bool { return id%20 == 0 })
	if err := table.check(set(20, 80, 120), endOf(3)); err != nil {
		t.Errorf("one table: %v", err)
	}
	if table.check(set(80, 120), endOf(3)) == nil {
		t.Error("one table: a missing row is accepted")
	}
}
