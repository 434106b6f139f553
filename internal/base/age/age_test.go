package age

import (
	"testing"
	"time"
)

func TestWithin(t *testing.T) {
	const week = 7 * 24 * time.Hour
	now := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	for name, tc := range map[string]struct {
		at    time.Time
		limit time.Duration
		want  bool
	}{
		"recent":                   {now.Add(time.Second - week), week, true},
		"too old":                  {now.Add(-week), week, false},
		"never":                    {time.Time{}, week, false},
		"by another host's clock":  {now.Add(time.Minute), week, true},
		"tomorrow":                 {now.AddDate(0, 0, 1), week, false},
		"centuries ahead":          {now.AddDate(500, 0, 0), week, false},
		"ahead by more than limit": {now.Add(2 * time.Minute), time.Minute, false},
	} {
		if got := Within(tc.at, now, tc.limit); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
