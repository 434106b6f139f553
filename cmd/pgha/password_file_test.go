package main

import (
	"strings"
	"testing"
)

func TestPasswordFromFile(t *testing.T) {
	for text, want := range map[string]struct {
		password string
		warns    bool
	}{"p w\n": {"p w", false}, "pw\n  \n": {"pw", false}, "pw \n": {"pw ", true}, "\tpw": {"\tpw", true}, "a\nb\n": {"a\nb", false}} {
		var warnings strings.Builder
		if got := passwordFromFile(&warnings, text); got != want.password || (warnings.Len() > 0) != want.warns {
			t.Errorf("%q: got %q and the warning %q, want %+v", text, got, warnings.String(), want)
		}
	}
}
