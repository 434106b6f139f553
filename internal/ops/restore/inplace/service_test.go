package inplace

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/restore/planner"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/sidecopy"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/restoretest"
)

// A restore begins by listing WAL, which takes minutes in a large repository.
func TestTasksAllowSlowListing(t *testing.T) { synctest.Test(t, testTasksAllowSlowListing) }

func testTasksAllowSlowListing(t *testing.T) {
	const worksFor = 5 * time.Hour
	var endedAfter time.Duration
	slowThenStuck := func(ctx context.Context) {
		start := time.Now()
		for time.Since(start) < worksFor && poll.Sleep(ctx, 30*time.Minute) {
			stall.Advance(ctx)
		}
		<-ctx.Done()
		endedAfter = max(endedAfter, time.Since(start))
	}
	backup := pgbackrest.Backup{Label: "15-1", Repo: 1, Full: true, Archive: "15-1",
		Start: restoretest.Date(t, "2026-12-21 02:00:00+00"), Stop: restoretest.Date(t, "2026-12-21 02:00:00+00")}
	repo := restoretest.ListOnlyRepository{Backups: []pgbackrest.Backup{backup}, OnList: slowThenStuck}
	n := node.New(config.Paths{}, config.File{Name: "n1", Role: cluster.RoleData},
		config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	deps := Deps{Postgres: &restoretest.FakePostgres{}, Store: NewStore(n), Jobs: worker.NewJobs(n)}
	deps.Disk = worker.NewDisk(n, deps.Postgres, deps.Jobs)
	current := func() selection.Repository { return repo }
	deps.Planner = planner.New(n, planner.Sources{Current: current, Restores: deps.Store, Disk: deps.Disk})
	deps.Jobs.Open()
	deps.Store.SetCached(restoreState{Current: &operation{SegmentSize: wal.DefaultSegmentSize}})
	New(n, deps).RegisterTasks()
	sidecopy.NewKeeper(n, deps.Jobs, deps.Disk, deps.Planner).RegisterTasks()
	m := cluster.Member{Name: "n1"}
	for name, call := range map[string]func() error{
		"beside": func() error {
			_, err := sidecopy.InspectTask.RunOn(t.Context(), n, m, sidecopy.InspectRequest{To: new(target.Latest())})
			return err
		},
		"whole": func() error {
			_, err := PreflightTask.RunOn(t.Context(), n, m, PreflightRequest{To: new(target.Latest())})
			return err
		},
	} {
		endedAfter = 0
		if err := call(); endedAfter < worksFor || !errors.Is(err, stall.ErrStalled) {
			t.Errorf("%s: the listing has ended after %s: %v", name, endedAfter, err)
		}
	}
}
