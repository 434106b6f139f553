package gate

import (
	"log/slog"
	"testing"
	"time"
)

type handClock struct{ now Moment }

func (c *handClock) Now() Moment { return c.now }

// TestFenced: a promise that has run out counts once, and only the owner's.
func TestFenced(t *testing.T) {
	c := &handClock{now: Moment{Mono: time.Hour, Wall: int64(time.Hour)}}
	g := New(Config{Self: "n1", Timers: TimersOf("fast"), Clock: c, Log: slog.New(slog.DiscardHandler)})
	for _, step := range []struct {
		name string
		pass Pass          // what the kernel was told last
		left time.Duration // of the promise
		want uint64
	}{
		{"open", AsOwner, time.Second, 0},
		{"run out", AsOwner, 0, 1},
		{"still", AsOwner, -time.Second, 1},
		{"open again", AsOwner, time.Second, 1},
		{"run out again", AsOwner, -time.Second, 2},
		{"shut on purpose", Nobody, -time.Second, 2},
		{"a replica", AsReplica, -time.Second, 2},
	} {
		g.applied = Want{Pass: step.pass, Until: c.now.Add(step.left)}
		g.settle(t.Context())
		if got := g.Status().Fenced; got != step.want {
			t.Errorf("%s: fenced %d times, want %d", step.name, got, step.want)
		}
	}
}
