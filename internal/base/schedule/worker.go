package schedule

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"pgha/internal/base/stall"
	"pgha/internal/base/tick"
)

const (
	// checkInterval bounds the delay until a change of While, On or Sooner takes effect.
	checkInterval = time.Second
	minBackoff    = time.Second
	maxBackoff    = time.Minute
)

// worker runs one job.
type worker struct {
	job  Job
	log  *slog.Logger
	wake chan struct{}

	applies bool
	trigger any       // the last result of On
	last    time.Time // when the last run ended
	backoff time.Duration

	mu       sync.Mutex
	stats    Stats
	started  time.Time // of the current run, or zero
	advanced time.Time // the last progress of that run
}

func (w *worker) loop(ctx context.Context) {
	defer w.stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		if w.isDue() {
			w.run(ctx)
		}
		timer.Reset(w.untilNextCheck())
		select {
		case <-ctx.Done():
		case <-w.wake:
		case <-timer.C:
		}
	}
}

// isDue evaluates the job's declaration, and stops a job that no longer applies.
func (w *worker) isDue() bool {
	if w.job.While != nil && !w.job.While() {
		w.stop()
		return false
	}
	previous := w.trigger
	if w.job.On != nil {
		w.trigger = w.job.On()
	}
	if !w.applies {
		w.applies, w.last, w.backoff = true, time.Now(), 0
		return !w.job.WaitFirst
	}
	return w.trigger != previous || w.untilDue() <= 0
}

// untilDue returns the time until the next regular run or retry. A step of the wall clock does not change it.
func (w *worker) untilDue() time.Duration {
	if w.backoff > 0 && !w.job.NoBackoff {
		return w.backoff - time.Since(w.last)
	}
	interval := w.job.Every
	if w.job.Sooner != nil {
		if sooner := w.job.Sooner(); sooner > 0 {
			interval = min(interval, sooner)
		}
	}
	aligned := tick.Next(w.last, interval).Sub(w.last)
	if aligned > interval { // the run ended shortly before a tick: one short interval leads back to the ticks
		aligned = interval / 2
	}
	return aligned - time.Since(w.last)
}

func (w *worker) untilNextCheck() time.Duration {
	switch {
	case !w.applies:
		return tick.Until(checkInterval)
	case w.job.While == nil && w.job.On == nil && w.job.Sooner == nil:
		return w.untilDue()
	}
	return min(w.untilDue(), tick.Until(checkInterval))
}

func (w *worker) run(ctx context.Context) {
	w.mu.Lock()
	w.started = time.Now()
	w.advanced = w.started
	w.mu.Unlock()
	err := w.job.Run(stall.OnProgress(ctx, w.noteProgress))
	w.last = time.Now()
	failed := err != nil && ctx.Err() == nil
	if failed {
		w.backoff = min(max(2*w.backoff, minBackoff), maxBackoff)
		w.log.Debug("a job failed", "job", w.job.Name, "err", err)
	} else {
		w.backoff = 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Runs++
	w.stats.Err = nil
	if failed {
		w.stats.Errors++
		w.stats.Err = err
	}
	w.stats.Total += w.last.Sub(w.started)
	w.started = time.Time{}
}

func (w *worker) noteProgress() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advanced = time.Now()
}

func (w *worker) stop() {
	if w.applies && w.job.Stop != nil {
		w.job.Stop()
	}
	w.applies = false
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Err = nil
}

func (w *worker) readStats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	stats := w.stats
	stats.Name = w.job.Name
	if !w.started.IsZero() {
		stats.Running = time.Since(w.started)
		if stalled := time.Since(w.advanced); !w.job.Long || stalled > longSilence {
			stats.Stalled = stalled
		}
	}
	return stats
}
