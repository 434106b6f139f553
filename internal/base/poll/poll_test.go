package poll

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

type recorder struct{ lines []string }

func (r *recorder) Report(format string, args ...any) {
	r.lines = append(r.lines, fmt.Sprintf(format, args...))
}

func TestReport(t *testing.T) {
	steps := &recorder{}
	results := []string{"for n1", "for n1", "", "for n2", "for n2"}
	i := 0
	err := Report(t.Context(), steps, time.Millisecond, "restart", func(context.Context) (string, bool, error) {
		i++
		return results[min(i, len(results))-1], i > len(results), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"waiting for n1", "waiting for n2"}, steps.lines); diff != "" {
		t.Error(diff)
	}

	errTimeout := errors.New("not within 1m")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errTimeout)
	err = Report(ctx, steps, time.Minute, "restart", func(context.Context) (string, bool, error) { return "", false, nil })
	if !errors.Is(err, errTimeout) || !strings.HasPrefix(err.Error(), "restart: ") {
		t.Errorf("out of time: %v", err)
	}
	failed := errors.New("failed")
	if err := Report(t.Context(), steps, time.Minute,
		"restart", func(context.Context) (string, bool, error) { return "", false, failed }); !errors.Is(err, failed) {
		t.Errorf("a look that fails: %v", err)
	}
}
