package api

import (
	"testing"
	"time"

	"pgha/internal/gate/heartbeat"
)

func TestHeartbeatGapText(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	gap := func(ago, duration time.Duration) heartbeat.Gap {
		return heartbeat.Gap{At: now.Add(-ago), For: duration}
	}
	const day, ms = 24 * time.Hour, time.Millisecond
	for name, tc := range map[string]struct {
		gaps []heartbeat.Gap
		want string
	}{
		"none": {nil, ""},
		"one":  {[]heartbeat.Gap{gap(day, 820*ms)}, "n1 was unresponsive for 0.8 s once in 30 days"},
		"two": {[]heartbeat.Gap{gap(2*day, 1200*ms), gap(day, 820*ms)},
			"n1 was unresponsive for up to 1.2 s twice in 30 days"},
		"three": {[]heartbeat.Gap{gap(2*day, 700*ms), gap(day, 820*ms), gap(day, 2*time.Second)},
			"n1 was unresponsive for up to 2.0 s 3 times in 30 days"},
		"short":                          {[]heartbeat.Gap{gap(day, 699*ms)}, ""},
		"long ago":                       {[]heartbeat.Gap{gap(31*day, 820*ms)}, ""},
		"this profile fails over, too":   {[]heartbeat.Gap{gap(day, 2603*ms)}, ""},
		"it would just not have done so": {[]heartbeat.Gap{gap(day, 2602*ms)}, "n1 was unresponsive for 2.6 s once in 30 days"},
	} {
		t.Run(name, func(t *testing.T) {
			c := &Contact{Gaps: tc.gaps}
			if got := c.Text("n1", 2300*ms, now); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
	if got := (*Contact)(nil).Text("w", 2300*ms, now); got != "" {
		t.Errorf("a node that measures nothing says %q", got)
	}
}
