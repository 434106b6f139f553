package daemon

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"pgha/internal/ops"
)

func TestHungLoopDoesNotKeepDaemonAlive(t *testing.T) {
	failure := errors.New("etcd has failed")
	for _, tc := range []struct {
		name         string
		fails, hangs bool
		wantErr      error
		wantWait     time.Duration
		wantRunning  []string
	}{
		{"a requested stop", false, false, nil, 0, nil},
		{"a requested stop with a hung loop", false, true, context.Canceled, requestedStopTimeout, []string{"other"}},
		{"a failure", true, false, failure, 0, nil},
		{"a failure with a hung loop", true, true, failure, failedStopTimeout, []string{"other"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, requestStop := context.WithCancel(t.Context())
				defer requestStop()
				group, runCtx := errgroup.WithContext(ctx)
				running := startLoops(runCtx, group, ops.Loops{
					"first": func(context.Context) error {
						if tc.fails {
							return failure
						}
						requestStop()
						return nil
					},
					"other": func(ctx context.Context) error {
						<-ctx.Done()
						if tc.hangs {
							<-t.Context().Done()
						}
						return nil
					},
				})
				start := time.Now()
				err := waitForComponents(ctx, runCtx, group)
				if !errors.Is(err, tc.wantErr) || time.Since(start) != tc.wantWait || !slices.Equal(running(), tc.wantRunning) {
					t.Errorf("got %v after %s, and %q still run", err, time.Since(start), running())
				}
			})
		})
	}
}
