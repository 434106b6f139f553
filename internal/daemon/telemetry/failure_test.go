package telemetry

import (
	"testing"
	"time"

	"pgha/supervisor"
)

func TestFailureLastsThroughNextAttempt(t *testing.T) {
	start := time.Now()
	st := supervisor.Status{Name: "haproxy", State: supervisor.Running, Since: start, Restarts: 3}
	st.LastExit = &supervisor.ExitStatus{Code: 1, At: start.Add(-2 * time.Second), Ran: 30 * time.Millisecond}
	for after, want := range map[time.Duration]bool{20 * time.Millisecond: true, 2 * time.Second: false} {
		if got := describeFailure(st, start.Add(after)); (got != "") != want {
			t.Errorf("%s after its start: %q", after, got)
		}
	}
}
