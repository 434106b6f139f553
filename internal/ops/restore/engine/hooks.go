package engine

import (
	"context"
	"time"

	"pgha/internal/ops"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/pgbackrest"
)

// Hooks receive the copied fraction, and then the name of each replayed WAL file.
type Hooks struct {
	Copied   pgbackrest.Progress
	Replayed func(file string)
	retrying func(reason string) // needed only by a recovery with retries
	// Copying is called before each backup is copied; it may be nil.
	Copying func(context.Context, Workspace, selection.Candidate) error
}

// ReplayedText precedes the name of a WAL file in a progress line.
const ReplayedText = "replayed the WAL file "

// reportingHooks returns hooks that print the progress, at most once in each interval, and every retry.
func reportingHooks(report func(format string, args ...any)) Hooks {
	meter, last := ops.NewCopyMeter(time.Now()), time.Now()
	reportThrottled := func(text string) {
		if time.Since(last) >= ops.ProgressInterval {
			last = time.Now()
			report("%s", text)
		}
	}
	return Hooks{
		Copied:   func(done float64) { reportThrottled(meter.Describe(done, time.Now())) },
		Replayed: func(file string) { reportThrottled(ReplayedText + file) },
		retrying: func(reason string) { report("%s; trying again", reason) },
	}
}
