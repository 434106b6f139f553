package collation

import "testing"

func TestCompare(t *testing.T) {
	for _, c := range []struct {
		library, locale, a, b string
		want                  Change
	}{
		{Glibc, "lv_LV.utf8", "2.36", "2.41", Changed},
		{Glibc, "lv_LV", "2.41", "2.36", Changed}, // a replica on the older release
		{Glibc, "th_TH.UTF-8@x", "2.36", "2.41", Changed},
		{Glibc, "de_DE.utf8", "2.36", "2.41", Same},
		{Glibc, "de_DE.utf8", "2.31", "2.36", Unknown},
		{Glibc, "", "2.36", "2.41", Same},
		{ICU, "lv_LV", "2.36", "2.41", Unknown},
	} {
		if got := Compare(c.library, c.locale, c.a, c.b); got != c.want {
			t.Errorf("%s %s, %s and %s: %s, want %s", c.library, c.locale, c.a, c.b, got, c.want)
		}
	}
}

func TestFractionDone(t *testing.T) {
	last := -1.0
	for _, p := range []struct {
		phase          string
		blocks, tuples float64
	}{
		{"initializing", 0, 0}, {"building index: scanning table", 0.5, 0}, {"building index: sorting live tuples", 1, 0},
		{"building index: loading tuples in tree", 1, 0.5}, {"waiting for writers before validation", 1, 1},
		{"index validation: scanning index", 0.5, 0},
		{"index validation: scanning table", 0.5, 0}, {"waiting for old snapshots", 0, 0},
	} {
		got := fractionDone(p.phase, p.blocks, p.tuples)
		if got <= last || got > 1 {
			t.Errorf("%s: %.2f after %.2f", p.phase, got, last)
		}
		last = got
	}
}

// The recorded version stays unless the sort order is known to be valid.
func TestCanRefresh(t *testing.T) {
	for _, c := range []struct {
		name       string
		mismatch   Order
		rebuilt    bool
		violations []Violation
		want       bool
	}{
		{"the same order", Order{Change: Same, Indexes: 3}, false, nil, true},
		{"another order, and nothing in it", Order{Change: Changed}, false, nil, true},
		{"another order", Order{Change: Changed, Indexes: 1}, false, nil, false},
		{"an unknown one", Order{Change: Unknown, Indexes: 1}, false, nil, false},
		{"another order of partitions", Order{Change: Changed, Rules: []string{"x"}}, false, nil, false},
		{"made again", Order{Change: Changed, Indexes: 1}, true, nil, true},
		{"made again, with duplicates", Order{Change: Changed, Indexes: 2, oid: 7}, true, []Violation{{collationOIDs: []uint32{7}}}, false},
		{"made again, with another's duplicates", Order{Change: Changed, Indexes: 2, oid: 7},
			true, []Violation{{collationOIDs: []uint32{8}}}, true},
	} {
		if got := canRefresh(c.mismatch, c.rebuilt, c.violations); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}
