package ops

import (
	"fmt"
	"log/slog"
	"time"
)

// Steps receives the progress of an operation. [Run] implements it.
type Steps interface {
	Report(format string, args ...any)
	Detail(format string, args ...any)
	IfAborted(format string, args ...any)
}

// Reporter implements [Steps] with callbacks.
type Reporter struct {
	Printf, Detailf func(format string, args ...any)
	AbortState      string
}

// Report passes a step to Printf.
func (r *Reporter) Report(format string, args ...any) { r.Printf(format, args...) }

// Detail passes a step to Detailf.
func (r *Reporter) Detail(format string, args ...any) { r.Detailf(format, args...) }

// IfAborted records in AbortState the state that a failure would leave.
func (r *Reporter) IfAborted(format string, args ...any) { r.AbortState = fmt.Sprintf(format, args...) }

// FormatCopyProgress describes the copied fraction (0 to 1) and the remaining time.
func FormatCopyProgress(done float64, elapsed time.Duration) string {
	remaining := EstimateRemaining(done, elapsed)
	if remaining == 0 {
		return "less than 1 % copied"
	}
	return fmt.Sprintf("%.0f %% copied, about %s left", 100*done, remaining)
}

// EstimateRemaining assumes a constant rate. It returns 0 for the first files, which allow no estimate.
func EstimateRemaining(done float64, elapsed time.Duration) time.Duration {
	if done < 0.01 {
		return 0
	}
	return max(time.Duration(float64(elapsed)*(1-done)/done), time.Second).Round(time.Second)
}

// NewLogReporter returns a Reporter that logs the steps of unattended work.
func NewLogReporter(log *slog.Logger, msg string) *Reporter {
	printf := func(format string, args ...any) { log.Info(msg, "step", fmt.Sprintf(format, args...)) }
	return &Reporter{Printf: printf, Detailf: printf}
}
