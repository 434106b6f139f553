package gate

import (
	"log/slog"
	"testing"
	"time"
)

type fakeClock struct{ now Instant }

func (c *fakeClock) Now() Instant { return c.now }

func TestOwnerLeaseExpiryCountsOnce(t *testing.T) {
	c := &fakeClock{now: Instant{Mono: time.Hour, Wall: int64(time.Hour)}}
	g := New(Config{Self: "n1", Timers: TimersFor("fast"), Clock: c, Log: slog.New(slog.DiscardHandler)})
	for _, step := range []struct {
		name string
		mode Mode          // last applied
		left time.Duration // of the promise
		want uint64
	}{
		{"open", ModeOwner, time.Second, 0},
		{"run out", ModeOwner, 0, 1},
		{"still", ModeOwner, -time.Second, 1},
		{"open again", ModeOwner, time.Second, 1},
		{"run out again", ModeOwner, -time.Second, 2},
		{"shut on purpose", ModeClosed, -time.Second, 2},
		{"a replica", ModeReplica, -time.Second, 2},
	} {
		g.applied = DesiredState{Mode: step.mode, Until: c.now.Add(step.left)}
		g.syncKernel(t.Context())
		if got := g.Status().Fenced; got != step.want {
			t.Errorf("%s: fenced %d times, want %d", step.name, got, step.want)
		}
	}
}
