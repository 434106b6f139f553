package restore

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseStoreTime(t *testing.T) {
	now := date(t, "2026-12-21 14:00:00+00")
	for _, tc := range []struct{ text, to, want string }{
		{"2026-12-21 14:30:00.7+01", "", "2026-12-21 13:30:00 +0000 UTC <nil>"},
		{"10 min ago", "13:00+00", "2026-12-21 13:50:00 +0000 UTC <nil>"},
		{"13:00+00", "point:before", "13:00:00 +0000 UTC <nil>"},
		{"13:00+00", "13:01+00", "give an earlier --to"},
		{"13:00", "", "add a zone"},
		{"15:00+00", "", "in the future"},
		{"1970-01-01 00:00+00", "", "before the deletion"},
		{"latest", "", "before the deletion"},
		{"point:before", "", "before the deletion"},
		{"", "", "before the deletion"},
	} {
		if got := fmt.Sprint(ParseStoreTime(tc.text, tc.to, now)); !strings.Contains(got, tc.want) {
			t.Errorf("%q with --to %q: %s, want %s", tc.text, tc.to, got, tc.want)
		}
	}
}
