package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/safety"
)

func TestNoRetryReason(t *testing.T) {
	const complete = "\nFAIL\n"
	for _, c := range []struct{ test, restOfPackage, want string }{
		{"a_test.go:1: not within 4m0s", complete, ""},
		{"a_test.go:1: PANIC:  could not write to file", complete, ""}, // PostgreSQL on a full disk
		{"a_test.go:1: " + safety.Marker, complete, "safety violation"},
		{"a_test.go:1: timeout", "WARNING: DATA RACE" + complete, "data race"},
		{"panic: nil map", "", "panic"},
		{"a_test.go:1: exit status 2: panic: nil map\n    goroutine 1 [running]:", complete, "panic"},
		{"a_test.go:1: timeout", "\nsignal: killed\nFAIL\tp\t1s\n", "the test binary ended early"},
	} {
		if got := noRetryReason(c.test, c.test+c.restOfPackage); got != c.want {
			t.Errorf("%q, then %q: got %q, want %q", c.test, c.restOfPackage, got, c.want)
		}
	}
}

// TestRetry runs the real go test on testdata/sample.
func TestRetry(t *testing.T) {
	for _, c := range []struct {
		pattern       string
		retry, passes bool
		runs          int
		summary       []string
	}{
		{"FailsOnce|Passes", true, true, 3, []string{"FLAKY", "TestFailsOnce/step", "first cause", "2 passed, 0 failed"}},
		{"FailsOnce", false, false, 1, []string{"FAILED", "first cause"}},
		{"FailsAlways", true, false, 2, []string{"failed twice", "0 passed, 1 failed"}},
		{"LosesCommitsOnce", true, false, 1, []string{"not retried: safety violation"}},
		{"PanicsOnce", true, false, 1, []string{"not retried: panic"}},
		{"FailsOnce|Exits", true, false, 2, []string{"not retried: the test binary ended early"}},
		{"EndsWithStatusZero", true, false, 0, nil},
		{"ChildHasRace", true, false, 0, []string{"FAILED", "reported a data race"}},
		{"Skips", false, true, 0, []string{"SKIPPED", "the reason"}},
		{"FailsOnce/mistyped", false, false, 0, nil},
	} {
		t.Run(c.pattern, func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("SAMPLE_RUNS", dir)
			var out strings.Builder
			j := job{
				retry:    c.retry,
				log:      filepath.Join(t.TempDir(), "log"),
				command:  []string{"go", "test", "-count=1", "-vet=off", "-run", c.pattern},
				packages: []string{"./testdata/sample"},
			}
			if err := run(t.Context(), &out, []job{j}); (err == nil) != c.passes {
				t.Errorf("error %v, want success: %t\n%s", err, c.passes, &out)
			}
			if runs, err := os.ReadDir(dir); err != nil || len(runs) != c.runs {
				t.Errorf("runs %v (%v), want %d", runs, err, c.runs)
			}
			_, summary, _ := strings.Cut(out.String(), "Slowest tests:")
			for _, want := range c.summary {
				if !strings.Contains(summary, want) {
					t.Errorf("the summary lacks %q:\n%s", want, summary)
				}
			}
		})
	}
}
