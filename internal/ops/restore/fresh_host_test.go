package restore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/pgbackrest"
)

func TestDecideArchiveIdle(t *testing.T) {
	at := date(t, "2026-12-21 14:00:00+00")
	listing := func(times ...time.Time) pgbackrest.Archive {
		a := pgbackrest.Archive{Segments: map[pgbackrest.Segment]time.Time{}}
		for i, archived := range times {
			a.Segments[pgbackrest.Segment{Timeline: 1, File: uint32(7 + i)}] = archived
		}
		return a
	}
	first := listing(at)
	for _, tc := range []struct {
		name          string
		last          pgbackrest.Archive
		now           time.Time
		watched, wait time.Duration
		err           string
	}{
		{name: "it was silent for an hour", last: first, now: at.Add(time.Hour)},
		{name: "it was written to half a minute ago", last: first, now: at.Add(30 * time.Second),
			wait: archiveIdleTimeout - 30*time.Second},
		{name: "the store's clock is ahead", last: first, now: at.Add(-time.Hour), wait: archiveIdleTimeout},
		{name: "a future date ends no later", last: first, now: at.Add(-time.Hour), watched: archiveIdleTimeout},
		{name: "it is empty", last: listing(), now: at},
		{name: "another file has arrived", last: listing(at, at.Add(time.Minute)),
			now: at.Add(time.Hour), err: "000000010000000000000008 arrived at 2026-12-21 14:01:00+00"},
		{name: "a file has arrived after one with a future date", last: listing(at, at.Add(-time.Hour)),
			now: at.Add(-time.Hour), err: "000000010000000000000008 arrived"},
	} {
		wait, err := decideArchiveIdle(first, tc.last, tc.now, tc.watched)
		if wait != tc.wait || (err == nil) != (tc.err == "") || err != nil && !strings.Contains(err.Error(), tc.err) {
			t.Errorf("%s: wait %s, %v", tc.name, wait, err)
		}
	}
}

func TestIdlePrimaryCountsAsWriter(t *testing.T) {
	now := time.Now()
	first := pgbackrest.Archive{Alive: now.Add(-time.Minute)}
	if wait, err := decideArchiveIdle(first, first, now, 0); err != nil || wait != archiveIdleTimeout-time.Minute {
		t.Errorf("a minute after the last mark: wait %s, %v", wait, err)
	}
	if _, err := decideArchiveIdle(first, pgbackrest.Archive{Alive: now}, now, time.Hour); err == nil {
		t.Error("a new mark does not stop the recovery")
	}
}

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
