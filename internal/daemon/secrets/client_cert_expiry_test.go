package secrets

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestDueClientCerts(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2030, 1, n, 0, 0, 0, 0, time.UTC) }
	var all clientCerts
	all = all.with("yearly", validity{day(0), day(3650)})
	all = all.with("yearly", validity{day(0), day(365)})
	all = all.with("weekly", validity{day(0), day(7)})
	for n, want := range map[int]string{0: "", 5: "", 6: "weekly", 37: "weekly", 38: "", 334: "", 336: "yearly", 396: ""} {
		if got := all.due(day(n)); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("day %d: got %q, want %q", n, got, want)
		}
	}
	all = all.with("yearly", validity{day(340), day(705)})
	if len(all) != 1 || len(all.due(day(340))) != 0 {
		t.Errorf("after the renewal: %v", all)
	}
}
