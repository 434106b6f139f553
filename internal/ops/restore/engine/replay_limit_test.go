//go:build full && extended

package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/base/stall"
)

// The log stands in for a server that fetches one segment after 20 minutes, and later only the same one again.
func TestReplayEndsOnlyWhenStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 20 * time.Minute
		s := &Server{Workspace: Workspace{Dir: t.TempDir(), RunDir: t.TempDir()}}
		fetch := func() {
			log, err := os.OpenFile(s.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
			if err == nil {
				_, err = fmt.Fprintf(log, "restored log file \"%024X\" from archive\n", 1)
				err = errors.Join(err, log.Close())
			}
			if err != nil {
				t.Error(err)
			}
		}
		time.AfterFunc(slow, fetch)
		time.AfterFunc(StallLimit, fetch)
		operation, cancel := stall.WithLimit(t.Context(), StallLimit+slow/2)
		defer cancel()
		start := time.Now()
		err := s.whileWorking(operation, func(ctx context.Context) error { return s.WaitReady(ctx, nil) })
		waited := time.Since(start).Truncate(slow)
		if waited != slow+StallLimit || !errors.Is(err, stall.ErrStalled) || operation.Err() != nil {
			t.Errorf("ended after %s: %v; the operation: %v", waited, err, operation.Err())
		}
	})
}
