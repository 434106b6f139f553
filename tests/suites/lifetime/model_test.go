package lifetime

import (
	"maps"
	"testing"
	"time"
)

func second(n int64) time.Time { return time.Unix(n, 0) }

func rowSet(ids ...int64) rows {
	r := rows{}
	for _, id := range ids {
		r[id] = true
	}
	return r
}

func TestModelPredictsRestoredRows(t *testing.T) {
	m := newModel()
	// Write N lasts from second N to N+2. Write 25 fails.
	for _, id := range []int64{10, 20, 25, 30, 50, 60, 80, 90, 100, 120} {
		m.writes = append(m.writes, write{id, second(id), second(id + 2), id != 25})
	}
	if base := m.fork(second(40), rowSet(10, 50)); !maps.Equal(base, rowSet(10)) { // a restore to second 15
		t.Errorf("restored rows: got %v, want only 10", base)
	}
	m.fork(second(70), rowSet(10, 20, 30)) // undo
	m.recordLoss(second(85))
	m.fork(second(110), rowSet(10, 20, 30, 80, 90))

	for _, c := range []struct {
		name           string
		want           []state
		valid, invalid []rows
	}{
		{"abandoned branch", m.statesAt(second(15)), []rows{rowSet(10)}, []rows{rowSet(), rowSet(10, 20), rowSet(10, 999)}},
		{"commit in progress", m.statesAt(second(21)), []rows{rowSet(10), rowSet(10, 20)}, []rows{rowSet(20), rowSet(10, 20, 25)}},
		{"failed write", m.statesAt(second(29)), []rows{rowSet(10, 20), rowSet(10, 20, 25)}, []rows{rowSet(10)}},
		{"during a restore", m.statesAt(second(38)), []rows{rowSet(10, 20, 30), rowSet(10)}, []rows{rowSet(10, 20), rowSet(10, 50)}},
		{"after a restore", m.statesAt(second(55)), []rows{rowSet(10, 50)}, []rows{rowSet(50), rowSet(10, 20, 30), rowSet(10, 25, 50)}},
		{"undo", finalState(0), []rows{rowSet(10, 20, 30)}, []rows{rowSet(10), rowSet(10, 20), rowSet(10, 20, 30, 50)}},
		{"restore point", []state{{1, second(55), second(65)}}, []rows{rowSet(10, 50), rowSet(10, 50, 60)}, []rows{rowSet(10)}},
		{
			"total loss", finalState(2),
			[]rows{rowSet(10, 20, 30, 80), rowSet(10, 20, 30, 80, 90, 100)}, []rows{rowSet(10, 20, 30), rowSet(10, 20, 30, 80, 100)},
		},
		{"after a total loss", m.statesAt(second(130)), []rows{rowSet(10, 20, 30, 80, 90, 120)}, []rows{rowSet(10, 20, 30, 80, 120)}},
		{"no state", nil, nil, []rows{rowSet()}},
	} {
		for _, got := range c.valid {
			if err := m.check(got, c.want); err != nil {
				t.Errorf("%s: %v is rejected: %v", c.name, got, err)
			}
		}
		for _, got := range c.invalid {
			if m.check(got, c.want) == nil {
				t.Errorf("%s: %v is accepted", c.name, got)
			}
		}
	}

	table := m.filter(func(id int64) bool { return id%20 == 0 })
	if err := table.check(rowSet(20, 80, 120), finalState(3)); err != nil {
		t.Errorf("one table: %v", err)
	}
	if table.check(rowSet(80, 120), finalState(3)) == nil {
		t.Error("one table: a missing row is accepted")
	}
}
