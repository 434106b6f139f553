package drill

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// keyPassed is the etcd key of the drills that have passed, oldest first. Events and the records of operations expire, and a passed
// drill must keep its place on the checklist.
const keyPassed = "passed-drills"

// maxPassed is the number of failovers that a status lists.
const maxPassed = 5

// loadPassed ignores a damaged value, which then only reopens an item of the checklist and does not stop the reconcile pass.
func loadPassed(ctx context.Context, store *cluster.Reader, w *node.World) error {
	w.PassedDrills = nil
	var drills []api.PassedDrill
	if _, _, err := store.Value(ctx, keyPassed, &drills); err == nil {
		w.PassedDrills = drills
	}
	return nil
}

// recordPassed stores a drill that has passed. A failure to do so does not change its verdict.
func (d *drill) recordPassed(ctx context.Context, r api.DrillReport) {
	if !r.Passed {
		return
	}
	stored := ops.NewStoredState[[]api.PassedDrill](d.n, keyPassed, "the passed drills")
	drills, rev, err := stored.FetchWithRetry(ctx)
	if err == nil {
		drills = append(drills, api.PassedDrill{Started: r.Started, Ended: time.Now().UTC()})
		err = stored.Put(ctx, drills[max(0, len(drills)-maxPassed):], rev, nil)
	}
	if err != nil {
		d.steps.Report("the drill has passed, but does not count for the checklist until you repeat it: %s", err)
	}
}
