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

// requireRuns checks how often the first job has run, once all jobs wait.
func requireRuns(t *testing.T, s *Scheduler, want uint64) {
	t.Helper()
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
		time.Sleep(time.Hour)
		requireRuns(t, s, 0)
		on.Store(true)
		time.Sleep(time.Second)
		requireRuns(t, s, 1)
		time.Sleep(2 * time.Minute)
		requireRuns(t, s, 3)
		on.Store(false)
		time.Sleep(time.Hour)
		requireRuns(t, s, 3)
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
		time.Sleep(time.Minute)
		requireRuns(t, s, 0)
		revision.Add(1)
		s.Wake()
		requireRuns(t, s, 1)
	})
}

func TestSoonerShortensWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var interval atomic.Int64
		sooner := func() time.Duration { return time.Duration(interval.Load()) }
		s := start(t, Job{Name: "a", Every: time.Hour, Sooner: sooner, Run: succeed})
		time.Sleep(time.Minute)
		requireRuns(t, s, 1)
		interval.Store(int64(time.Second))
		time.Sleep(3 * time.Second)
		requireRuns(t, s, 4)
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
		time.Sleep((1 + 2 + 4 + 8 + 16 + 32) * time.Second)
		requireRuns(t, s, 7)
		time.Sleep(2 * time.Minute)
		requireRuns(t, s, 9)
		repaired.Store(true)
		time.Sleep(time.Minute + 5*time.Second)
		requireRuns(t, s, 15)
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
		time.Sleep(time.Minute)
		requireRuns(t, s, 61)
		if got := s.Stats()[1]; got.Runs != 0 || got.Running != time.Minute {
			t.Errorf("the hung job shows as %+v", got)
		}
	})
}

func TestNoBackoffKeepsInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, Job{Name: "a", Every: time.Second, NoBackoff: true, Run: func(context.Context) error { return errors.New("broken") }})
		time.Sleep(time.Minute)
		requireRuns(t, s, 61)
	})
}
