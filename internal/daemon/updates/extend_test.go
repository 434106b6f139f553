package updates

import (
	"testing"
	"time"

	"pgha/api"
)

func TestDecideExtend(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		state  api.UpdateState
		waited time.Duration
		want   bool
	}{
		{api.UpdateRunning, time.Minute, false},
		{api.UpdateRunning, 15 * time.Minute, true},
		{api.UpdateRunning, time.Hour, false},
		{api.UpdateCanceled, 15 * time.Minute, false},
	} {
		if got := decideExtend(api.UpdateRun{State: c.state, Nodes: []string{"n1"}, Changed: now.Add(-c.waited)}, now); got != c.want {
			t.Errorf("%s after %s: %t", c.state, c.waited, got)
		}
	}
}
