package safety

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitRecovery(t *testing.T) {
	timeout := errors.New("timeout")
	for _, c := range []struct {
		name             string
		waited, stuckFor time.Duration
		err              error
		load             float64
		want             bool
	}{
		{"recovered in time", 3 * time.Minute, 3 * time.Minute, nil, 1, false},
		{"short wait", time.Minute, time.Hour, timeout, 1, false},
		{"slow recovery", 4 * time.Minute, 5 * time.Minute, timeout, 1, false},
		{"overloaded machine", 4 * time.Minute, time.Hour, timeout, 11, false},
		{"no recovery", 4 * time.Minute, time.Hour, timeout, 5, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			wait := func() error {
				time.Sleep(c.waited)
				return c.err
			}
			isStuck := func(context.Context) bool { return time.Since(start) < c.stuckFor }
			err := awaitRecovery(wait, isStuck, func() (float64, error) { return c.load, nil })
			if marked := err != nil && strings.Contains(err.Error(), Marker); marked != c.want || !errors.Is(err, c.err) {
				t.Errorf("%s: got %v, want a violation: %t", c.name, err, c.want)
			}
		})
	}
}

func TestLoadIsReadable(t *testing.T) {
	if _, err := loadPerProcessor(); err != nil {
		t.Error(err)
	}
}
