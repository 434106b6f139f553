package pgbackrest

import (
	"fmt"
	"testing"
)

func TestDeniedPath(t *testing.T) {
	for output, want := range map[string]string{
		"ERROR: [041]: unable to open file '/a b/archive.info' for read: [13] Permission denied": "/a b/archive.info",
		"ERROR: [047]: unable to create path '/usr/nope': [13] Permission denied":                "/usr/nope",
		"ERROR: [041]: Permission denied":                                                        "",
		"ERROR: [047]: unable to create path '/usr/nope': [30] Read-only file system":            "",
	} {
		if got := DeniedPath(fmt.Errorf("read: %w", newError("info", 41, output))); got != want {
			t.Errorf("%s: got %q, want %q", output, got, want)
		}
	}
}
