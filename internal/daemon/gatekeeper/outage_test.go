package gatekeeper

import (
	"testing"
	"time"

	"pgha/internal/gate"
)

func TestIncludeHold(t *testing.T) {
	now := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		planned bool
		hold    *announcedHold
		want    time.Duration
	}{
		"switchover": {true, &announcedHold{4, now.Add(-time.Second)}, time.Second},
		"failover":   {false, &announcedHold{4, now.Add(-time.Second)}, 0},
		"no notice":  {true, nil, 0},
		"withdrawn":  {true, &announcedHold{0, now.Add(-time.Second)}, 0},
		"stale":      {true, &announcedHold{4, now.Add(-time.Hour)}, 0},
		"late":       {true, &announcedHold{4, now.Add(time.Second)}, 0},
	} {
		f := includeHold(gate.Failover{At: now, Epoch: 5, Planned: c.planned, Loss: gate.LossNone}, c.hold)
		if f.Admit != c.want || !f.At.Add(f.Total()).Equal(now) {
			t.Errorf("%s: %+v, want %s of admission and the same end", name, f, c.want)
		}
	}
}
