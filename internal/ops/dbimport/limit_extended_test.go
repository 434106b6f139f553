//go:build full && extended

package dbimport

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/ops"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// The server is real. The simulated clock stands still during its queries.
func TestLongStepEndsOnlyWhenCopyStopsGrowing(t *testing.T) {
	target := pgserver.Start(t)
	target.SQL(t, "postgres", "CREATE TABLE public.t (id int)")
	synctest.Test(t, func(t *testing.T) {
		const limit, growsFor = time.Minute, 3 * time.Minute
		j := &job{run: ops.NewRun("import", "test", slog.New(slog.DiscardHandler), func(api.OperationLine) {})}
		defer j.close()
		var err error
		j.control, err = target.Connect(t.Context(), "postgres")
		must.Succeed(t, err)
		j.dst, err = target.Connect(t.Context(), "postgres")
		must.Succeed(t, err)
		j.OID, err = value[uint32](t.Context(), j.control, "SELECT oid FROM pg_database WHERE datname = 'postgres'")
		must.Succeed(t, err)
		start := time.Now()
		slowThenStuck := func(ctx context.Context) error {
			for time.Since(start) < growsFor && poll.Sleep(ctx, 37*time.Second) {
				if err := execute(ctx, j.dst, "INSERT INTO public.t SELECT generate_series(1, 1000)"); err != nil {
					return err
				}
			}
			poll.Sleep(ctx, 5*limit)
			return ctx.Err()
		}
		err = stall.Run(t.Context(), limit, j.long("copying", slowThenStuck))
		if waited := time.Since(start).Truncate(limit); waited != growsFor+limit || !errors.Is(err, stall.ErrStalled) {
			t.Errorf("ended after %s: %v", waited, err)
		}
	})
}
