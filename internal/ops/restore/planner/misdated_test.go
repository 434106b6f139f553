package planner

import (
	"testing"
	"time"
)

func TestMisdatedPeriods(t *testing.T) {
	var all misdatedPeriods
	for _, second := range []int64{100, 105, 110, 200, 205} {
		all = all.with(time.Unix(second, 0), time.Hour)
	}
	all = all.with(time.Unix(210, 0), -time.Hour).with(time.Unix(215, 0), -time.Hour)
	offsets := map[int64]time.Duration{99: 0, 100: time.Hour, 107: time.Hour, 150: 0, 203: time.Hour, 212: -time.Hour, 216: 0}
	for second, want := range offsets {
		if got := all.offsetAt(time.Unix(second, 0)); got != want {
			t.Errorf("the offset at %d is %s, want %s", second, got, want)
		}
	}
	for i := range int64(2 * maxMisdatedPeriods) {
		all = all.with(time.Unix(1000*i, 0), time.Hour)
	}
	if len(all) != maxMisdatedPeriods {
		t.Errorf("%d periods are kept", len(all))
	}
}
