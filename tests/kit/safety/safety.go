// Package safety marks the test failures that must never be retried. A timeout may be caused
// by a busy machine, but one lost commit proves a bug even if the next run passes.
package safety

import (
	"fmt"
	"regexp"
	"testing"
)

// Marker begins the message of every violation. tests/tools/runner searches test output for it.
const Marker = "SAFETY VIOLATION"

// Violation is a kind of broken guarantee.
type Violation string

// The violations that tests report. The Go runtime reports data races and panics of the test process.
const (
	LostCommits       Violation = "lost commits"
	SplitBrain        Violation = "two primaries" // includes a fenced node that still serves clients
	WrongHistory      Violation = "inconsistent history"
	WrongRestoredData Violation = "wrong restored data"
	NoRecovery        Violation = "no recovery" // see AwaitRecovery
	Panic             Violation = "pgha panicked"
)

// Errorf is like t.Errorf, and marks the failure as a violation.
func (v Violation) Errorf(t testing.TB, format string, args ...any) {
	t.Helper()
	t.Errorf("%s (%s): %s", Marker, v, fmt.Sprintf(format, args...))
}

// Fatalf is like t.Fatalf, and marks the failure as a violation.
func (v Violation) Fatalf(t testing.TB, format string, args ...any) {
	t.Helper()
	v.Errorf(t, format, args...)
	t.FailNow()
}

// goCrash matches the first lines that the Go runtime prints when a program crashes.
var goCrash = regexp.MustCompile(`(?m)^(panic|fatal error): .*(\n.*){0,30}`)

// CheckNoPanic reports a violation if the standard error of a pgha process contains a crash.
func CheckNoPanic(t testing.TB, source, stderr string) {
	t.Helper()
	if crash := goCrash.FindString(stderr); crash != "" {
		Panic.Errorf(t, "%s:\n%s", source, crash)
	}
}
