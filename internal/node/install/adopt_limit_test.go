//go:build full && extended

package install

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/stall"
)

func TestAdoptionTellsSlowFromStuck(t *testing.T) {
	t.Run("slow", func(t *testing.T) {
		s := newOldServer(t)
		advanced := errors.New("advanced")
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		const reads = "SELECT count(pg_read_file('postgresql.conf') || pg_sleep(0.1)) FROM generate_series(1, 1200)"
		err := s.run(stall.OnProgress(ctx, func() { cancel(advanced) }), []string{reads})
		if !errors.Is(context.Cause(ctx), advanced) {
			t.Errorf("no progress was reported: %v", err)
		}
	})
	t.Run("stuck", func(t *testing.T) {
		s := newOldServer(t)
		ctx, cancel := stall.WithLimit(t.Context(), 3*time.Second)
		defer cancel()
		if err := s.run(ctx, []string{"SELECT pg_sleep(120)"}); !errors.Is(err, stall.ErrStalled) {
			t.Errorf("a stuck statement: %v", err)
		}
		if err := s.run(ctx, nil); !errors.Is(err, stall.ErrStalled) {
			t.Errorf("the step after a stall: %v", err)
		}
		err := (&Adoption{server: s.singleUser}).checkLocales(ctx, []databaseLocale{{"C", "postgres"}})
		if !errors.Is(err, stall.ErrStalled) || strings.Contains(err.Error(), "lacks") {
			t.Errorf("the check of locales: %v", err)
		}
	})
}
