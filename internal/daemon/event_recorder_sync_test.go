package daemon

import (
	"strings"
	"testing"
	"time"
)

func TestObserveSync(t *testing.T) {
	var r eventRecorder
	for i, step := range []struct{ standbys, want string }{
		{"n2", ""},
		{"", "no replica is in sync: new commits are on n1 alone"},
		{"", ""},
		{"n2", "commits are on n1 and n2, after 2s without a synchronous replica"},
		{"n2", ""},
	} {
		if got := r.observeSync("n1", strings.Fields(step.standbys), false, time.Unix(int64(i), 0)); got != step.want {
			t.Errorf("step %d: %q, want %q", i, got, step.want)
		}
	}
}
