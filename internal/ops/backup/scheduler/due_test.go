package scheduler

import (
	"testing"
	"time"

	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
)

func TestDecideDue(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	at := func(text string) time.Time {
		if text == "" {
			return time.Time{}
		}
		v, err := time.ParseInLocation("2006-01-02 15:04", text, berlin)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	// 20 December 2026 is a Sunday. The jitter is 10 minutes.
	for _, tc := range []struct {
		name                     string
		now, full, last, attempt string
		failures                 int
		gap                      bool
		want                     take.Kind
	}{
		{name: "the first, whatever the time is", now: "2026-12-22 15:00", want: take.KindFull},
		{name: "nothing to do", now: "2026-12-22 15:00", full: "2026-12-20 02:10", last: "2026-12-22 02:10", want: take.KindNone},
		{name: "a minute before the time", now: "2026-12-23 02:09", full: "2026-12-20 02:10", last: "2026-12-22 02:10", want: take.KindNone},
		{name: "at the time", now: "2026-12-23 02:10", full: "2026-12-20 02:10", last: "2026-12-22 02:10", want: take.KindIncremental},
		{name: "missed at night, as without a primary", now: "2026-12-23 15:00",
			full: "2026-12-20 02:10", last: "2026-12-22 02:10", want: take.KindIncremental},
		{name: "on Sunday", now: "2026-12-27 02:10", full: "2026-12-20 02:10", last: "2026-12-26 02:10", want: take.KindFull},
		{name: "on Monday, the full one was missed", now: "2026-12-28 02:10",
			full: "2026-12-20 02:10", last: "2026-12-27 03:00", want: take.KindFull},
		{name: "missed for weeks", now: "2026-12-22 15:00", full: "2026-11-01 02:10", last: "2026-11-01 02:10", want: take.KindFull},
		{name: "one by hand on Saturday does not stand for Sunday's", now: "2026-12-27 02:10",
			full: "2026-12-26 20:00", last: "2026-12-26 20:00", want: take.KindFull},
		{name: "WAL is missing", now: "2026-12-22 15:00", full: "2026-12-20 02:10", last: "2026-12-22 02:10",
			gap: true, want: take.KindFull},
		{name: "one was made, and the store not read since", now: "2026-12-23 02:30", full: "2026-12-20 02:10",
			last: "2026-12-22 02:10", attempt: "2026-12-23 02:10", want: take.KindNone},
		{name: "one has just failed", now: "2026-12-23 02:10", full: "2026-12-20 02:10", last: "2026-12-22 02:10",
			attempt: "2026-12-23 02:10", failures: 1, want: take.KindNone},
		{name: "one has failed a moment ago", now: "2026-12-23 02:11", full: "2026-12-20 02:10", last: "2026-12-22 02:10",
			attempt: "2026-12-23 02:10", failures: 1, want: take.KindIncremental},
		{name: "the third has failed, too", now: "2026-12-23 02:14", full: "2026-12-20 02:10",
			last: "2026-12-22 02:10", attempt: "2026-12-23 02:13", failures: 3, want: take.KindNone},
		{name: "many have failed", now: "2026-12-23 02:39", full: "2026-12-20 02:10", last: "2026-12-22 02:10",
			attempt: "2026-12-23 02:10", failures: 99, want: take.KindNone},
		{name: "many have failed, the last a while ago", now: "2026-12-23 02:40", full: "2026-12-20 02:10",
			last: "2026-12-22 02:10", attempt: "2026-12-23 02:10", failures: 99, want: take.KindIncremental},
		{name: "the first of all has just failed", now: "2026-12-23 02:10", attempt: "2026-12-23 02:10", failures: 1, want: take.KindNone},
		{name: "the clock goes forward at two", now: "2027-03-28 03:11",
			full: "2027-03-21 02:10", last: "2027-03-27 02:10", want: take.KindFull},
		{name: "the clock goes back at three", now: "2026-10-25 23:00", full: "2026-10-25 02:11", last: "2026-10-25 02:11", want: take.KindNone},
	} {
		s, err := settings.Settings{Full: "sun"}.Timetable(10 * time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if got := decideDue(s, backupHistory{lastFull: at(tc.full), lastBackup: at(tc.last), lastAttempt: at(tc.attempt),
			consecutiveFailures: tc.failures, needsFull: tc.gap}, at(tc.now)); got != tc.want {
			t.Errorf("%s: %q is due, want %q", tc.name, got, tc.want)
		}
	}
}

func TestBackupFollowsNewTablespace(t *testing.T) {
	noon := time.Date(2026, 12, 8, 12, 0, 0, 0, time.UTC)
	for age, want := range map[time.Duration]take.Kind{time.Second: take.KindNone, tablespaceDelay: take.KindIncremental} {
		history := backupHistory{lastFull: noon, lastBackup: noon, newTablespace: noon}
		if got := decideDue(settings.Timetable{}, history, noon.Add(age)); got != want {
			t.Errorf("after %s: got %q, want %q", age, got, want)
		}
	}
}
