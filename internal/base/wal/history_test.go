package wal

import (
	"math"
	"testing"
)

func TestHistoryIncludes(t *testing.T) {
	history, err := ParseHistory(9, []byte("# a comment\n2\t0/100\tno recovery target specified\n\n5\t1/0\tat restore point \"a b\"\n"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		timeline uint32
		lsn      uint64
		want     bool
	}{
		{2, 0x100, true}, {2, 0x101, false}, {5, 1 << 32, true}, {5, 1<<32 + 1, false}, {9, 1 << 40, true},
		{3, 0x80, false}, {10, 0x80, false}, {1, 0x80, true}, {1, 0x101, false},
	} {
		if got := history.Includes(c.timeline, c.lsn); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
func TestFindFork(t *testing.T) {
	const open = math.MaxUint64
	for name, c := range map[string]struct {
		a, b History
		want uint64
	}{
		"a failover":             {History{{1, open}}, History{{1, 50}, {2, open}}, 50},
		"an abandoned promotion": {History{{1, 40}, {2, open}}, History{{1, 50}, {3, open}}, 40},
		"siblings":               {History{{1, 40}, {2, open}}, History{{1, 40}, {3, open}}, 40},
		"an equal number":        {History{{1, 40}, {2, open}}, History{{1, 50}, {2, 90}, {3, open}}, 40},
		"no ancestor":            {History{{2, open}}, History{{1, 50}, {3, open}}, 0},
	} {
		if got, reverse := FindFork(c.a, c.b), FindFork(c.b, c.a); got != c.want || reverse != c.want {
			t.Errorf("%s: got %d and %d", name, got, reverse)
		}
	}
}
