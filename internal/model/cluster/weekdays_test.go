package cluster

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestCanonicalDays(t *testing.T) {
	for typed, want := range map[string]string{
		"": "", "sun,wed": "sun,wed", "Sunday": "sun", "sundays, TUES": "sun,tue", "Mon-Wed": "mon,tue,wed", "fri-mon": "fri,sat,sun,mon",
		"daily": "sun,mon,tue,wed,thu,fri,sat", "s": "s", "sunny": "sunny", "sun-sun": "sun-sun", "mon-": "mon-", "sun,": "sun,",
	} {
		if got := CanonicalDays(typed); got != want {
			t.Errorf("%q: got %q, want %q", typed, got, want)
		}
	}
}

func TestAnyAbbreviationKeepsItsDay(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var typed, want []string
		for range 1 + r.IntN(4) {
			day := r.IntN(len(weekdays))
			name := time.Weekday(day).String()
			typed = append(typed, name[:3+r.IntN(len(name)-2)])
			want = append(want, weekdays[day])
		}
		if got := CanonicalDays(strings.Join(typed, ", ")); got != strings.Join(want, ",") {
			t.Fatalf("%q: got %q", typed, got)
		}
	}
}
