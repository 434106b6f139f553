package ops

import (
	"cmp"
	"fmt"
	"time"

	"pgha/internal/node"
)

// ProgressInterval is the time between two progress lines.
const ProgressInterval = 10 * time.Second

// WithProgress runs do and reports its progress on the named node until it returns.
// poll returns the copied fraction from 0 to 1, and optionally a text to print instead. Zero values print nothing.
func WithProgress[T any](steps Steps, name string, poll func() (copied float64, text string), do func() (T, error)) (T, error) {
	answer := make(chan node.Result[T], 1)
	go func() {
		v, err := do()
		answer <- node.Result[T]{Value: v, Err: err}
	}()
	meter, tick := NewCopyMeter(time.Now()), time.NewTicker(ProgressInterval)
	defer tick.Stop()
	for {
		select {
		case a := <-answer:
			return a.Value, a.Err
		case <-tick.C:
		}
		copied, text := poll()
		if copied > 0 {
			text = cmp.Or(text, meter.Describe(copied, time.Now()))
		}
		if run, isRun := steps.(*Run); isRun && copied > 0 {
			run.Progress(copied, meter.remaining(), name+": "+text)
		} else if text != "" {
			steps.Report("%s: %s", name, text)
		}
	}
}

// CopyMeter estimates the remaining time of a copy.
type CopyMeter struct {
	started, advanced, polled time.Time
	copied                    float64
}

// NewCopyMeter returns the meter of a copy that starts now.
func NewCopyMeter(now time.Time) *CopyMeter {
	return &CopyMeter{started: now, advanced: now, polled: now}
}

// Describe returns a progress line. It gives no estimate while the copy does not advance: pgBackRest reports only
// completed files, so a large file looks the same as a repository that does not answer.
func (m *CopyMeter) Describe(copied float64, now time.Time) string {
	if copied < m.copied { // the copy started again, for example from an older backup
		m.started = m.polled
	}
	m.polled = now
	if copied == m.copied {
		return fmt.Sprintf("%.0f %% copied, unchanged for %s", 100*copied, now.Sub(m.advanced).Round(time.Second))
	}
	m.copied, m.advanced = copied, now
	return FormatCopyProgress(copied, now.Sub(m.started))
}

// remaining returns the estimate of the last line of [CopyMeter.Describe], or 0 if it has none.
func (m *CopyMeter) remaining() time.Duration {
	if m.polled.After(m.advanced) {
		return 0
	}
	return EstimateRemaining(m.copied, m.advanced.Sub(m.started))
}
