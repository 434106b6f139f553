// Package poll waits for time to pass or for a condition to hold. Every wait ends when its context is done.
package poll

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrTimeout means that the condition of [Until] did not hold in time.
var ErrTimeout = errors.New("timed out")

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Until calls check at once and then at each interval, until it is done or fails. Otherwise it returns [ErrTimeout] or the cause
// of ctx. A timeout of 0 means none. The timeout never interrupts a check, so the last check is a complete one.
func Until(ctx context.Context, interval, timeout time.Duration, check func() (done bool, err error)) error {
	for start := time.Now(); ; {
		if done, err := check(); done || err != nil {
			return err
		}
		if timeout != 0 && time.Since(start) >= timeout {
			return ErrTimeout
		}
		if !Sleep(ctx, interval) {
			return context.Cause(ctx)
		}
	}
}

// Holds is like [Until] for a check that cannot fail. It reports whether the check has succeeded.
func Holds(ctx context.Context, interval, timeout time.Duration, check func() bool) bool {
	return Until(ctx, interval, timeout, func() (bool, error) { return check(), nil }) == nil
}

// Retry is like [Until], but repeats attempt until it succeeds. It returns the error of the last attempt.
func Retry(ctx context.Context, interval, timeout time.Duration, attempt func() error) (err error) {
	Holds(ctx, interval, timeout, func() bool {
		err = attempt()
		return err == nil
	})
	return err
}

// Reporter shows the progress of an operation.
type Reporter interface {
	Report(format string, args ...any)
}

// Check is the condition of [Report]. Its text continues a line that starts with "waiting"; "" reports nothing.
type Check func(context.Context) (waitingFor string, done bool, err error)

// Report is like [Until] without a timeout, and reports each change of check's text. action prefixes the error if ctx expires.
func Report(ctx context.Context, steps Reporter, interval time.Duration, action string, check Check) error {
	for reported := ""; ; {
		waitingFor, done, err := check(ctx)
		if done || err != nil {
			return err
		}
		if waitingFor != "" && waitingFor != reported {
			reported = waitingFor
			steps.Report("waiting %s", waitingFor)
		}
		if !Sleep(ctx, interval) {
			return fmt.Errorf("%s: %w", action, context.Cause(ctx))
		}
	}
}
