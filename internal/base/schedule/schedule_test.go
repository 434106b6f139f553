package schedule

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func succeed(context.Context) error { return nil }

func start(t *testing.T, jobs ...Job) *Scheduler {
	s := New(slog.New(slog.DiscardHandler), jobs...)
	go func() { _ = s.Run(t.Context()) }()
	return s
}

// requireRuns advances the simulated time, and checks how often the first job has run by then.
func requireRuns(t *testing.T, s *Scheduler, after time.Duration, want uint64) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	if got := s.Stats()[0].Runs; got != want {
		t.Fatalf("the job has run %d times, want %d", got, want)
	}
}

func TestJobRunsOnlyWhileItApplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var on atomic.Bool
		var stops atomic.Int32
		s := start(t, Job{Name: "a", While: on.Load, Every: time.Minute, Run: succeed, Stop: func() { stops.Add(1) }})
		requireRuns(t, s, time.Hour, 0)
		on.Store(true)
		requireRuns(t, s, time.Second, 1)
		requireRuns(t, s, 2*time.Minute, 3)
		on.Store(false)
		requireRuns(t, s, time.Hour, 3)
		if got := stops.Load(); got != 1 {
			t.Errorf("the job was stopped %d times, want once", got)
		}
	})
}

func TestChangeWakesJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var revision atomic.Int64
		s := start(t, Job{Name: "a", On: func() any { return revision.Load() }, Every: time.Hour, WaitFirst: true, Run: succeed})
		s.Wake()
		requireRuns(t, s, time.Minute, 0)
		revision.Add(1)
		s.Wake()
		requireRuns(t, s, 0, 1)
	})
}

func TestSoonerShortensWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var interval atomic.Int64
		s := start(t, Job{Name: "a", Every: time.Hour, Sooner: func() time.Duration { return time.Duration(interval.Load()) }, Run: succeed})
		requireRuns(t, s, time.Minute, 1)
		interval.Store(int64(time.Second))
		requireRuns(t, s, 3*time.Second, 4)
	})
}

func TestBackoffAfterErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var repaired atomic.Bool
		s := start(t, Job{Name: "a", Every: time.Second, Run: func(context.Context) error {
			if repaired.Load() {
				return nil
			}
			return errors.New("broken")
		}})
		requireRuns(t, s, (1+2+4+8+16+32)*time.Second, 7)
		requireRuns(t, s, 2*time.Minute, 9)
		repaired.Store(true)
		requireRuns(t, s, time.Minute+5*time.Second, 15)
		if got := s.Stats()[0].Errors; got != 9 {
			t.Errorf("%d errors were counted, want 9", got)
		}
	})
}

func TestHungJobDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		}
		s := start(t, Job{Name: "a", Every: time.Second, Run: succeed}, Job{Name: "hung", Every: time.Second, Run: hang})
		requireRuns(t, s, time.Minute, 61)
		if got := s.Stats()[1]; got.Runs != 0 || got.Running != time.Minute {
			t.Errorf("the hung job shows as %+v", got)
		}
	})
}
