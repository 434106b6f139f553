package heartbeat

import (
	"testing"
	"time"

	"pgha/internal/gate"
)

const ms = time.Millisecond

func TestGapDetector(t *testing.T) {
	// step is a request and its reply, if any.
	type step struct {
		due, sent time.Duration
		peer      string // "" = no reply
		remote    time.Duration
	}
	for name, tc := range map[string]struct {
		steps []step
		want  time.Duration // after the last step
	}{
		"all answer":          {[]step{{0, 0, "n2", 5000 * ms}, {250 * ms, 250 * ms, "w", 70 * ms}}, 0},
		"nobody is there yet": {[]step{{0, 0, "", 0}, {time.Second, time.Second, "n2", 0}}, 0},
		"one is lost":         {[]step{{0, 0, "n2", 0}, {250 * ms, 250 * ms, "", 0}, {300 * ms, 300 * ms, "w", 0}}, 175 * ms},
		"nobody answers for a while": {[]step{{0, 0, "n2", 0}, {250 * ms, 250 * ms, "", 0},
			{350 * ms, 350 * ms, "", 0}, {1100 * ms, 1100 * ms, "w", 1100 * ms}}, 975 * ms},
		"this process stood still":      {[]step{{0, 0, "n2", 0}, {250 * ms, 1050 * ms, "n2", 1050 * ms}}, 925 * ms},
		"this host's clock stood still": {[]step{{0, 0, "n2", 9000 * ms}, {250 * ms, 250 * ms, "n2", 10_050 * ms}}, 800 * ms},
		"both of that":                  {[]step{{0, 0, "n2", 9000 * ms}, {250 * ms, 350 * ms, "n2", 10_150 * ms}}, 1025 * ms},
		"the other's clock stood still": {[]step{{0, 0, "n2", 9000 * ms}, {250 * ms, 250 * ms, "n2", 9010 * ms}}, 0},
		"the other was started again":   {[]step{{0, 0, "n2", 9000 * ms}, {250 * ms, 250 * ms, "n2", 10 * ms}}, 0},
		"clocks that drift apart all day": {[]step{{0, 0, "n2", 0}, {24 * time.Hour, 24 * time.Hour, "n2", 24*time.Hour + 4*time.Second}},
			0},
		"an answer to an earlier question": {[]step{{0, 0, "n2", 0}, {250 * ms, 100 * ms, "n2", 0}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var s gapDetector
			var got time.Duration
			at := func(d time.Duration) gate.Instant { return gate.Instant{Mono: time.Hour + d} }
			for _, step := range tc.steps {
				s.recordRequest(at(step.due))
				if step.peer != "" {
					got = s.recordReply(step.peer, step.remote, at(step.sent), at(step.sent))
				}
			}
			if got != tc.want {
				t.Errorf("silent for %s, want %s", got, tc.want)
			}
		})
	}
}
