package restore

import (
	"strings"
	"testing"
	"time"

	"pgha/pgbackrest"
)

// TestDecideHistory: timeline 2 has gone on from 1 after a failover at 12:00. The hosts were
// lost at 18:00, and brought back at 20:00 to what was there at 14:00, on timeline 3.
func TestDecideHistory(t *testing.T) {
	const size = pgbackrest.DefaultSegmentSize
	at := func(clock string) time.Time { return date(t, "2026-12-21 "+clock+":00+00") }
	file := func(timeline, file uint32) pgbackrest.Segment {
		return pgbackrest.Segment{Timeline: timeline, File: file}
	}
	backup := func(label, stop string, timeline, n uint32) pgbackrest.Backup {
		return pgbackrest.Backup{Label: label, Start: at(stop), Stop: at(stop), From: file(timeline, n), To: file(timeline, n), End: uint64(n)*size + 99, Archive: "15-1"}
	}
	a := pgbackrest.Archive{
		Segments: map[pgbackrest.Segment]time.Time{
			file(1, 1): at("10:00"), file(1, 2): at("12:00"), file(2, 3): at("12:02"), file(2, 4): at("14:01"), file(2, 5): at("17:00"), file(2, 6): at("17:59"),
			file(3, 4): at("20:01"), file(3, 5): at("21:00"),
		},
		Forks: map[uint32]pgbackrest.Fork{2: {Parent: 1, At: 3 * size}, 3: {Parent: 2, At: 4*size + 500, Back: true}},
		Begun: map[uint32]time.Time{2: at("20:02"), 3: at("20:00")}, // with the promotion to 3 the history of 2 was stored again
	}
	backups := []pgbackrest.Backup{backup("morning", "10:00", 1, 1), backup("evening", "17:00", 2, 5), backup("again", "21:00", 3, 5)}
	for _, tc := range []struct {
		name, to, want string // "": the newest
		timeline       uint32
		begin, other   string
	}{
		{"the newest state", "", newest, 3, "again", `left at 2026-12-21 20:00:00+00: for that one repeat with --to "2026-12-21 17:59:00+00"`},
		{"the end of the other one", "17:59", newest, 2, "evening", ""},
		{"between the loss and the first attempt", "19:00", newest, 2, "evening", ""},
		{"a time that the first attempt has left out", "17:30", "17:30", 2, "evening", ""},
		{"one before its last backup", "16:00", "16:00", 2, "morning", ""},
		{"before both have parted", "13:00", "13:00", 2, "morning", ""},
		{"before the first WAL after the failover", "12:00", "12:00", 2, "morning", ""},
		{"in the first attempt", "20:30", "20:30", 3, "morning", ""},
	} {
		want, to := target{}, target{}
		if tc.to != "" {
			to.at = at(tc.to)
		}
		if tc.want != newest {
			want.at = at(tc.want)
		}
		h := decideHistory(a, backups, to, size)
		begin, err := h.begin(a, backups, size)
		must(t, err)
		if h.timeline != tc.timeline || h.to != want || h.newest != 3 || begin[0].Label != tc.begin || !strings.Contains(h.other, tc.other) || (h.other == "") != (tc.other == "") {
			t.Errorf("%s: %+v from the backup %s", tc.name, h, begin[0].Label)
		}
	}
	after := a // a failover, at which the lost primary had stored more than the replica had
	after.Forks = map[uint32]pgbackrest.Fork{2: a.Forks[2], 3: {Parent: 2, At: 4*size + 500}}
	if h := decideHistory(after, backups, target{}, size); h.other != "" {
		t.Errorf("a failover counts as a history that was left: %s", h.other)
	}
	// That from which the first attempt was made is gone.
	h := decideHistory(a, backups[1:2], target{}, size)
	if _, err := h.begin(a, backups[1:2], size); err == nil || !strings.Contains(err.Error(), `no backup that is left leads to that state. It lacks the end of an earlier history, which was left at 2026-12-21 20:00:00+00: for that one repeat with --to "2026-12-21 17:59:00+00"`) {
		t.Errorf("without a backup on the way: %v", err)
	}
	delete(a.Forks, 3) // its history has not got to the store
	if h := decideHistory(a, backups[:2], target{}, size); h.timeline != 0 {
		t.Errorf("to a timeline without a history: %+v", h)
	}
}

func TestOfArchive(t *testing.T) {
	at := func(clock string) time.Time { return date(t, "2026-12-21 "+clock+":00+00") }
	all := []pgbackrest.Backup{{Label: "old", Stop: at("10:00"), Archive: "15-1"}, {Label: "new", Stop: at("12:00"), Archive: "17-2"}}
	for _, tc := range []struct {
		at   time.Time
		want string
	}{{time.Time{}, "new"}, {at("13:00"), "new"}, {at("11:00"), "old"}, {at("09:00"), "old"}} {
		if got := ofArchive(all, tc.at); len(got) != 1 || got[0].Label != tc.want {
			t.Errorf("at %s: %+v", tc.at, got)
		}
	}
}
