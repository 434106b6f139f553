// Package errtest compares errors with the texts in a table of test cases.
package errtest

import (
	"strings"
	"testing"
)

// Matches reports whether err contains want, or is nil if want is empty.
func Matches(err error, want string) bool {
	if want == "" {
		return err == nil
	}
	return err != nil && strings.Contains(err.Error(), want)
}

// Check fails the test case with the given name unless err [Matches] want.
func Check(t *testing.T, name string, err error, want string) {
	t.Helper()
	if !Matches(err, want) {
		t.Errorf("%s: error is %v, want one that says %q", name, err, want)
	}
}
