// Package wait helps unit tests wait for background work.
package wait

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

const (
	// timeout allows for an overloaded machine.
	timeout        = 3 * time.Minute
	attemptTimeout = 20 * time.Second
)

// ForSuccess repeats attempt until it returns nil. After three minutes it fails the test with the last error.
func ForSuccess(t testing.TB, desc string, attempt func(context.Context) error) {
	t.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
		err := attempt(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %s: %v", desc, timeout, err)
		}
	}
}

// Until polls f until it returns true, and fails the test after three minutes.
func Until(t testing.TB, desc string, f func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !f(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %s", desc, timeout)
		}
	}
}

// Run runs a component in the background. When the test ends, it cancels the component and waits for it.
func Run(t testing.TB, f func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// NoLeaks fails the test if goroutines started after this call outlive the test.
// Call NoLeaks first, so that the check follows all other cleanup functions.
func NoLeaks(t testing.TB) {
	t.Helper()
	var before goleak.Option
	err := inspectStacks(func() error {
		before = goleak.IgnoreCurrent()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := findLeaks(before); err != nil {
			t.Error(err)
		}
	})
}

// ExitWithoutLeaks ends TestMain with the given exit code, or with 1 if the tests leaked goroutines.
func ExitWithoutLeaks(code int) {
	if code == 0 {
		if err := findLeaks(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// findLeaks gives goroutines a minute to end. goleak alone waits for less than a second.
func findLeaks(options ...goleak.Option) error {
	return inspectStacks(func() error { return goleak.Find(options...) })
}

// inspectStacks repeats a call of goleak for up to a minute. goleak panics while any goroutine has more than 100 frames.
func inspectStacks(call func() error) error {
	attempt := func() (err error) {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("read the stacks: %v", cause)
			}
		}()
		return call()
	}
	deadline := time.Now().Add(time.Minute)
	for {
		if err := attempt(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
