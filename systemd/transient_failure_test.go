package systemd

import (
	"strings"
	"testing"
)

func TestFindFailure(t *testing.T) {
	progress := strings.Repeat("Unpacking a (1) ...\n", 500)
	for output, want := range map[string]string{
		"pgha: no task\n": "no task",
		progress + "pgha: a warning of the hook\n" + progress + "pgha: install a: cause\nadvice\n": "install a: cause\nadvice",
		progress + "panic: cause\n" + progress:                                                     "panic: cause",
	} {
		if got := findFailure(output); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
