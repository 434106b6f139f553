package clocks

import (
	"testing"
	"time"
)

func TestDecide(t *testing.T) {
	const h, s = time.Hour, time.Second
	type offsets = []time.Duration
	for _, c := range []struct {
		name    string
		members int
		clocks  offsets // the first is judged
		want    Verdict
	}{
		{"single member", 1, offsets{h}, Verdict{}},
		{"unknown clock", 3, nil, Verdict{}},
		{"alone of three", 3, offsets{h}, Verdict{}},
		{"two agree", 2, offsets{0, Tolerance}, Verdict{Confirmed, 0}},
		{"two differ", 2, offsets{0, Tolerance + s}, Verdict{Disputed, -Tolerance - s}},
		{"two of three agree", 3, offsets{0, s}, Verdict{Confirmed, 0}},
		{"two of three differ", 3, offsets{h, 0}, Verdict{Disputed, h}},
		{"ahead", 3, offsets{h, 0, 0}, Verdict{Wrong, h}},
		{"behind", 3, offsets{-h, 0, 0}, Verdict{Wrong, -h}},
		{"another is wrong", 3, offsets{0, h, 0}, Verdict{Confirmed, 0}},
		{"all differ", 3, offsets{0, -h, 2 * h}, Verdict{Disputed, -2 * h}},
		{"the middle one agrees with both", 3, offsets{0, 50 * s, 100 * s}, Verdict{Confirmed, 0}},
		{"two against two", 4, offsets{h, h, 0, 0}, Verdict{Disputed, h}},
		{"two of five agree", 5, offsets{0, 0}, Verdict{}},
		{"one against two of five", 5, offsets{h, 0, 0}, Verdict{Disputed, h}},
		{"two against three", 5, offsets{h, h, -s, 0, s}, Verdict{Wrong, h}},
		{"two wrong in different ways", 5, offsets{h, -h, 0, 0, 0}, Verdict{Wrong, h}},
	} {
		right := time.Unix(1_800_000_000, 0)
		survey := Survey{Members: c.members, Times: map[string]time.Time{}}
		for i, offset := range c.clocks {
			survey.Times[string(rune('a'+i))] = right.Add(offset)
		}
		got, credible := survey.Decide("a"), survey.Credible("a")
		if got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
		if got.State == Wrong && !credible[0].Equal(right) || (got.State == Disputed) != (len(credible) > 1) {
			t.Errorf("%s: credible times %v", c.name, credible)
		}
	}
}
