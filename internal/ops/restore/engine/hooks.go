package engine

import (
	"context"
	"time"

	"pgha/internal/ops"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/pgbackrest"
)

// Hooks let the caller follow a recovery. Each may be nil, except retrying in a recovery with retries.
type Hooks struct {
	// Copying is called before each backup is copied. An error ends that attempt.
	Copying func(context.Context, Workspace, selection.Candidate) error
	// Copied receives the copied fraction of the backup.
	Copied pgbackrest.Progress
	// Replayed receives the name of each replayed WAL file.
	Replayed func(file string)
	// retrying receives the reason why the replay is started again.
	retrying func(reason string)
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
