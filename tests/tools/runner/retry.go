package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"pgha/tests/kit/safety"
)

// stackTrace also matches the panic of a child process that a test quotes in its message.
var stackTrace = regexp.MustCompile(`(?m)^\s*panic: |goroutine \d+ .*\[running[],]`)

// noRetryReason returns the reason that forbids a retry of a failed test, or "" if there is none. packageOutput is the output of
// all tests of the package: with parallel tests, go test may attribute a race report to a test that passes.
func noRetryReason(testOutput, packageOutput string) string {
	switch {
	case strings.Contains(packageOutput, safety.Marker):
		return "safety violation"
	case strings.Contains(packageOutput, raceMarker):
		return "data race"
	case stackTrace.MatchString(testOutput):
		return "panic"
	case !strings.Contains(packageOutput, "\nFAIL\n"): // the last line of a test binary that ran all tests
		return "the test binary ended early"
	}
	return ""
}

// retryFailures runs each failed top-level test of a report once more, and records the result there.
func (j job) retryFailures(ctx context.Context, r *report) error {
	for i, f := range r.failures {
		if f.test == "" || ctx.Err() != nil {
			continue
		}
		if reason := noRetryReason(r.output[f.name].String(), r.packageOutput[name{pkg: f.pkg}].String()); reason != "" {
			f.remark = "not retried: " + reason
			continue
		}
		fmt.Fprintf(r.out, "RETRY  %s %s\n", f.pkg, f.test)
		retry := job{
			log:      fmt.Sprintf("%s-retry-%d.log", strings.TrimSuffix(j.log, ".log"), i+1),
			command:  append(slices.Clone(j.command), "-run", "^"+f.test+"$"),
			packages: []string{f.pkg},
		}
		second, err := retry.run(r.out)
		if err != nil {
			return fmt.Errorf("retry %s: %w", f.test, err)
		}
		r.etcdCrashes = append(r.etcdCrashes, second.etcdCrashes...)
		f.flaky = len(second.failures) == 0 && second.passed == 1
		f.remark = "failed twice, see " + retry.log
		if f.flaky {
			f.remark = "passed alone; the first failure follows, in full in " + j.log
		}
	}
	return nil
}
