package poll

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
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

func TestRetryEnds(t *testing.T) {
	failed := errors.New("failed")
	for name, c := range map[string]struct {
		timeout, deadline time.Duration
		attempts          int
		want              error
	}{
		"success":  {0, time.Hour, 10, nil},
		"timeout":  {3 * time.Second, time.Hour, 4, failed},
		"deadline": {0, 1500 * time.Millisecond, 2, failed},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			attempts := 0
			err := Retry(ctx, time.Second, c.timeout, func() error {
				if attempts++; attempts < 10 {
					return failed
				}
				return nil
			})
			if !errors.Is(err, c.want) || attempts != c.attempts {
				t.Errorf("%s: %v after %d attempts, want %v after %d", name, err, attempts, c.want, c.attempts)
			}
		})
	}
}
