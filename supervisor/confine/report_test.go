package confine

import (
	"strings"
	"testing"
)

func TestReadReport(t *testing.T) {
	for text, want := range map[string]string{
		"":                           "the process exited before it was sandboxed",
		`{"state":{"level":"full"}}`: "",
		`{"state":{}}` + "\n" + `{"error":"no exec"}`: "no exec",
		`{"st`: "wait for sandbox setup: unexpected EOF",
	} {
		got := ""
		if _, err := ReadReport(strings.NewReader(text)); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("report %q: %q, want %q", text, got, want)
		}
	}
}
