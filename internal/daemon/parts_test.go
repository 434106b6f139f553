package daemon

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/errgroup"
)

// TestWaitParts: a part that never ends keeps no daemon that has failed.
func TestWaitParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed, hangs := errors.New("etcd has failed"), make(chan struct{})
		defer close(hangs)
		run, runCtx := errgroup.WithContext(t.Context())
		run.Go(func() error { return failed })
		run.Go(func() error { <-hangs; return nil })
		if err := waitParts(t.Context(), runCtx, run); !errors.Is(err, failed) {
			t.Errorf("%v", err)
		}

		asked, end := context.WithCancel(t.Context())
		run, runCtx = errgroup.WithContext(asked)
		run.Go(func() error { <-asked.Done(); return nil })
		end()
		if err := waitParts(asked, runCtx, run); err != nil {
			t.Errorf("asked to end: %v", err)
		}
	})
}
