package selection

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/restoretest"
)

// TestSelectionWithWrongClocks: file N is archived at N o'clock. The backups a and b end at 1:00 and 3:00, and at 4:01 a restore to 2:30
// began timeline 2.
func TestSelectionWithWrongClocks(t *testing.T) {
	const size = wal.DefaultSegmentSize
	at := func(clock string) time.Time { return restoretest.Date(t, "2026-12-21 "+clock+":00+00") }
	type state struct {
		Selector
		pgbackrest.Archive
		backups []pgbackrest.Backup
	}
	dateBackup := func(i int, clock string) func(*state) {
		return func(s *state) { s.backups[i].Start, s.backups[i].Stop = at(clock), at(clock) }
	}
	restoredAt := func(clock string) func(*state) {
		return func(s *state) { s.Selector.Forks = []Fork{{At: at(clock), From: 1, To: 2}} }
	}
	for _, tc := range []struct {
		name, to string
		change   func(*state)
		want     string // backup/timeline, then the rivals; or a part of the refusal
	}{
		{"a backup dated too early", "02:00Z", dateBackup(1, "00:10"), "a/1 |"},
		{"a backup dated too late", "03:30Z", dateBackup(1, "22:00"), "b/1 a/1 |"},
		{"the oldest backup dated too late", "02:00Z", dateBackup(0, "22:00"), "a/1 |"},
		{"with its WAL", "02:30Z", func(s *state) { dateBackup(0, "22:00")(s); s.Segments[s.backups[0].To] = at("22:00") }, "a/1 |"},
		{"a later timeline's file dated too early", "02:00Z",
			func(s *state) { s.Segments[wal.SegmentAt(2, 4, size)] = at("00:10") }, "a/1 |"},
		{"a restore dated correctly", "05:00Z", restoredAt("04:01"), "a/2 |"},
		{"a restore dated too late", "05:00Z", restoredAt("09:00"), "b/1 a/1 | a/2"},
		{"a time that both clocks put before it", "02:00Z", restoredAt("09:00"), "a/1 |"},
		{"a restore dated too early", "03:30Z", restoredAt("02:00"), "a/2 | a/1 b/1"},
		{"a restore point dated too late", "point:p",
			func(s *state) {
				s.PointTime, s.PointPosition = at("22:00"), target.Position{LSN: 2 * size, Timeline: 1}
			}, "a/1 |"},
		{"a position", "lsn:0/4000028@1", nil, "b/1 a/1 |"},
		{"a position on the other timeline", "lsn:0/4000028@2:15-1", nil, "a/2 |"},
		{"a position before a gap", "lsn:0/1000100@1", func(s *state) { delete(s.Segments, wal.SegmentAt(1, 2, size)) }, "a/1 |"},
		{"a position after a gap", "lsn:0/3000028@1", func(s *state) { delete(s.Segments, wal.SegmentAt(1, 2, size)) }, "WAL is missing"},
		{"a position in a former repository", "lsn:0/4000028@2", func(s *state) { s.Closed = true }, "a/2 |"},
		{"a position before the backups", "lsn:0/1000000@1", nil, "the oldest position is lsn:0/1000063@1"},
		{"a position after the WAL", "lsn:1/0@1", nil, "has no WAL at lsn:1/0@1"},
		{"an unknown timeline", "lsn:0/4000028@999999999", nil, "has no WAL at"},
		{"an unknown archive", "lsn:0/4000028@1:14-1", nil, "no usable backup in the archive 14-1"},
		{"no timeline", "lsn:0/4000028", nil, "is not a position"},
		{"timeline 0", "lsn:0/4000028@0", nil, "is not a position"},
	} {
		s := state{Selector: Selector{SegmentSize: size}}
		s.Archive.Forks = map[uint32]wal.Fork{2: {Parent: 1, LSN: 3*size + 50, Targeted: true}}
		s.Segments = map[wal.Segment]time.Time{wal.SegmentAt(2, 3, size): at("04:02"), wal.SegmentAt(2, 4, size): at("06:00")}
		for n := uint64(1); n <= 4; n++ {
			file, stop := wal.SegmentAt(1, n, size), at(fmt.Sprintf("0%d:00", n))
			s.Segments[file] = stop
			if label := map[uint64]string{1: "a", 3: "b"}[n]; label != "" {
				s.backups = append(s.backups, pgbackrest.Backup{
					Label: label, Repo: 1, Start: stop, Stop: stop, From: file, To: file, StopLSN: n*size + 99, Archive: "15-1",
				})
			}
		}
		if tc.change != nil {
			tc.change(&s)
		}
		var plan Plan
		to, err := target.Parse(tc.to, at("23:00"), time.UTC)
		if err == nil {
			engine := restoretest.ListOnlyRepository{Backups: s.backups, Archives: map[string]pgbackrest.Archive{"15-1": s.Archive}}
			plan, err = s.Plan(t.Context(), engine, to)
		}
		missing, isUnarchived := errors.AsType[UnarchivedError](err)
		if isUnarchived != strings.Contains(tc.want, "has no WAL at") ||
			(tc.to == "lsn:1/0@1" && missing.File.String() != "000000010000000100000000") {
			t.Errorf("%s: asks the primary to archive: %t, the file %s", tc.name, isUnarchived, missing.File)
		}
		got := strings.TrimSpace(listCandidates(plan.Candidates) + "| " + listCandidates(plan.rivals))
		if got != tc.want && (err == nil || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: got %s (%v), want %s", tc.name, got, err, tc.want)
		}
	}
}

func listCandidates(all []Candidate) (text string) {
	for _, c := range all {
		text += fmt.Sprintf("%s/%d ", c.Label, c.Timeline)
	}
	return text
}
