package daemon

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"pgha/internal/ops"
)

// How long the components get to return. Those that are still running then are abandoned, and end with the process.
const (
	// failedStopTimeout applies after a component has failed. A fatal etcd error can block the others forever.
	failedStopTimeout = 10 * time.Second
	// requestedStopTimeout is longer than the clean-up of any component, and short enough for the unit's TimeoutStopSec.
	requestedStopTimeout = 30 * time.Second
)

// startLoops runs the loops in group. The returned function lists those that have not returned.
func startLoops(ctx context.Context, group *errgroup.Group, loops ops.Loops) (running func() []string) {
	var returned sync.Map
	for name, run := range loops {
		group.Go(func() error {
			defer returned.Store(name, true)
			if err := run(ctx); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		})
	}
	return func() (names []string) {
		for name := range loops {
			if _, hasReturned := returned.Load(name); !hasReturned {
				names = append(names, name)
			}
		}
		slices.Sort(names)
		return names
	}
}

// waitForComponents waits until runCtx ends, and then for a limited time until all components have returned. The stop is a
// requested one if ctx has ended.
func waitForComponents(ctx, runCtx context.Context, group *errgroup.Group) error {
	done := make(chan error, 1)
	go func() { done <- group.Wait() }()
	<-runCtx.Done()
	timeout := failedStopTimeout
	if ctx.Err() != nil {
		timeout = requestedStopTimeout
	}
	select {
	case err := <-done:
		return err
	case <-time.After(timeout):
		return fmt.Errorf("%w (and other components did not stop)", context.Cause(runCtx))
	}
}

// logAbandoned names the loops that have not returned, if any, and the jobs that are still running.
func (d *Daemon) logAbandoned(loops []string) {
	if len(loops) == 0 {
		return
	}
	var jobs []string
	for _, job := range d.scheduler.Stats() {
		if job.Running > 0 {
			jobs = append(jobs, job.Name)
		}
	}
	d.Log.Warn("pgha stops without waiting any longer for its own work", "loops", loops, "jobs", jobs)
}
