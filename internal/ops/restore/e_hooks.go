package restore

import (
	"context"
	"time"

	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
)

// progressHooks receive the copied fraction, and then the name of each replayed WAL file.
type progressHooks struct {
	copied   pgbackrest.Progress
	replayed func(file string)
	retrying func(reason string) // needed only by a recovery with retries
	// copying is called before each backup is copied; it may be nil.
	copying func(context.Context, Workspace, candidate) error
}

const replayedText = "replayed the WAL file "

// reportingHooks returns hooks that print the progress, at most once in each interval, and every retry.
func reportingHooks(report func(format string, args ...any)) progressHooks {
	meter, last := ops.NewCopyMeter(time.Now()), time.Now()
	reportThrottled := func(text string) {
		if time.Since(last) >= ops.ProgressInterval {
			last = time.Now()
			report("%s", text)
		}
	}
	return progressHooks{
		copied:   func(done float64) { reportThrottled(meter.Describe(done, time.Now())) },
		replayed: func(file string) { reportThrottled(replayedText + file) },
		retrying: func(reason string) { report("%s; trying again", reason) },
	}
}
