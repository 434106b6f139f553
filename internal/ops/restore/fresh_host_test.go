package restore

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/pgbackrest"
)

func TestDecideArchiveIdle(t *testing.T) {
	at := date(t, "2026-12-21 14:00:00+00")
	first := lastWAL{pgbackrest.Segment{Timeline: 1, File: 7}, at}
	for _, tc := range []struct {
		name string
		last lastWAL
		now  time.Time
		wait time.Duration
		err  string
	}{
		{name: "it was silent for an hour", last: first, now: at.Add(time.Hour)},
		{name: "it was written to half a minute ago", last: first, now: at.Add(30 * time.Second),
			wait: archiveIdleTimeout - 30*time.Second},
		{name: "the store's clock is ahead", last: first, now: at.Add(-time.Hour), wait: archiveIdleTimeout},
		{name: "another file has arrived", last: lastWAL{pgbackrest.Segment{Timeline: 1, File: 8}, at.Add(time.Minute)},
			now: at.Add(time.Hour), err: "000000010000000000000008 arrived at 2026-12-21 14:01:00+00"},
	} {
		wait, err := decideArchiveIdle(first, tc.last, tc.now)
		if wait != tc.wait || (err == nil) != (tc.err == "") || err != nil && !strings.Contains(err.Error(), tc.err) {
			t.Errorf("%s: wait %s, %v", tc.name, wait, err)
		}
	}
}
