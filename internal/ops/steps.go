package ops

import (
	"fmt"
	"log/slog"
	"time"
)

// Steps hears what is done to the cluster, as it happens. A [Run] is one.
type Steps interface {
	Say(format string, args ...any)
	Leaves(format string, args ...any)
}

// Teller is a Steps for those who only want the steps. Left is what would be left.
type Teller struct {
	Tell func(format string, args ...any)
	Left string
}

// Say tells of a step.
func (t *Teller) Say(format string, args ...any) { t.Tell(format, args...) }

// Leaves remembers what state the cluster would be left in.
func (t *Teller) Leaves(format string, args ...any) { t.Left = fmt.Sprintf(format, args...) }

// Copied tells how much of a copy is done, from 0 to 1, and how long the rest takes at the same
// pace, which the first files do not tell.
func Copied(done float64, since time.Duration) string {
	if done < 0.01 {
		return "less than 1 % is copied"
	}
	left := time.Duration(float64(since) * (1 - done) / done)
	return fmt.Sprintf("%.0f %% are copied, about %s are left", 100*done, max(left, time.Second).Round(time.Second))
}

// Logged is for what nobody watches.
func Logged(log *slog.Logger, what string) *Teller {
	return &Teller{Tell: func(format string, args ...any) { log.Info(what, "step", fmt.Sprintf(format, args...)) }}
}
