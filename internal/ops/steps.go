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

// FormatCopyProgress describes the copied fraction (0 to 1) and the remaining time at the same rate. The first files allow no estimate.
func FormatCopyProgress(done float64, elapsed time.Duration) string {
	if done < 0.01 {
		return "less than 1 % copied"
	}
	remaining := time.Duration(float64(elapsed) * (1 - done) / done)
	return fmt.Sprintf("%.0f %% copied, about %s left", 100*done, max(remaining, time.Second).Round(time.Second))
}

// NewLogReporter returns a Reporter that logs the steps of unattended work.
func NewLogReporter(log *slog.Logger, msg string) *Reporter {
	printf := func(format string, args ...any) { log.Info(msg, "step", fmt.Sprintf(format, args...)) }
	return &Reporter{Printf: printf, Detailf: printf}
}
