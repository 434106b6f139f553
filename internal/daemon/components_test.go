package daemon

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/errgroup"
)

// A hung component must not keep a failed daemon alive.
func TestWaitForComponents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed, hangs := errors.New("etcd has failed"), make(chan struct{})
		defer close(hangs)
		group, runCtx := errgroup.WithContext(t.Context())
		group.Go(func() error { return failed })
		group.Go(func() error { <-hangs; return nil })
		if err := waitForComponents(t.Context(), runCtx, group); !errors.Is(err, failed) {
			t.Errorf("%v", err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		group, runCtx = errgroup.WithContext(ctx)
		group.Go(func() error { <-ctx.Done(); return nil })
		cancel()
		if err := waitForComponents(ctx, runCtx, group); err != nil {
			t.Errorf("asked to end: %v", err)
		}
	})
}
