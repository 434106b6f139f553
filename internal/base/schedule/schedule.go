// Package schedule runs the daemon's periodic work.
//
// Invariants:
//
//   - A job runs only while it applies, and never beside itself.
//   - Each job has its own goroutine, so a hung job delays no other.
//   - Jobs start on common ticks, because waking an idle process costs more than most runs.
package schedule

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// longSilence is how long a Long job may show no progress. One SQL statement can take hours, but no stall limit is longer than this.
const longSilence = 24 * time.Hour

// Job is one piece of periodic work. All its functions are called from one goroutine, so they may share state without a lock.
// While, On and Sooner are called every second and at each [Scheduler.Wake]; they only read memory.
type Job struct {
	// Name says what the job does. It is a label of the metrics.
	Name string
	// While, if set, reports whether the job applies. It does not interrupt a run.
	While func() bool
	// On, if set, returns a comparable value. The job runs whenever it changes.
	On func() any
	// Every is the longest interval between two runs that succeed.
	Every time.Duration
	// Sooner, if set, returns a shorter interval that applies for now, or 0.
	Sooner func() time.Duration
	// WaitFirst delays the first run by at least half an interval. Otherwise the job runs as soon as it applies.
	WaitFirst bool
	// Long marks work that grows with the data, or runs an operation. It needs stall limits of its own,
	// and counts as stuck only after longSilence.
	Long bool
	// NoBackoff keeps the interval after an error, for work that must resume as soon as an outage ends.
	NoBackoff bool
	// Run does the work once. After an error it is retried with a backoff, and lasting errors become a condition. A check that has
	// found a fault, or has reported its own failure as a condition, returns nil.
	Run func(context.Context) error
	// Stop, if set, is called when the job no longer applies or the scheduler ends. It clears conditions and closes connections.
	Stop func()
}

// Stats counts the runs of one job.
type Stats struct {
	Name         string
	Runs, Errors uint64
	Total        time.Duration // of the finished runs
	Running      time.Duration // of the current run, or 0
	Stalled      time.Duration // since the current run began or last called stall.Advance; for a long job, 0 until longSilence
	Err          error         // of the last run, while the job applies
}

// Scheduler runs a fixed set of jobs. It is safe for concurrent use.
type Scheduler struct{ workers []*worker }

// New returns a scheduler that has not started. Each job needs Name, Every and Run.
func New(log *slog.Logger, jobs ...Job) *Scheduler {
	s := &Scheduler{}
	for _, job := range jobs {
		s.workers = append(s.workers, &worker{job: job, log: log, wake: make(chan struct{}, 1)})
	}
	return s
}

// Run runs the jobs until ctx ends, and waits for those that are running.
func (s *Scheduler) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, w := range s.workers {
		wg.Go(func() { w.loop(ctx) })
	}
	wg.Wait()
	return nil
}

// Wake makes each job check at once whether it is due.
func (s *Scheduler) Wake() {
	for _, w := range s.workers {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}

// Stats returns the counts of all jobs, in the order of their declaration.
func (s *Scheduler) Stats() []Stats {
	all := make([]Stats, len(s.workers))
	for i, w := range s.workers {
		all[i] = w.readStats()
	}
	return all
}
