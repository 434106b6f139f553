package selection

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/restoretest"
)

// TestSelection: timeline 2 continues 1 after a failover at 12:00. All hosts were lost at 18:00,
// and at 20:00 a disaster recovery to 14:00 began timeline 3.
func TestSelection(t *testing.T) {
	const size = wal.DefaultSegmentSize
	at := func(clock string) time.Time { return restoretest.Date(t, "2026-12-21 "+clock+":00+00") }
	file := func(timeline, file uint32) wal.Segment {
		return wal.Segment{Timeline: timeline, File: file}
	}
	backup := func(label, stop string, timeline, n uint32) pgbackrest.Backup {
		return pgbackrest.Backup{
			Label: label, Repo: 1, Start: at(stop), Stop: at(stop), From: file(timeline, n), To: file(timeline, n),
			StopLSN: uint64(n)*size + 99, Archive: "15-1",
		}
	}
	type state struct {
		Selector
		pgbackrest.Archive
		backups []pgbackrest.Backup
	}
	restoredAt := func(clock string, from uint32) func(*state) {
		return func(s *state) { s.Selector.Forks = []Fork{{At: at(clock), From: from, To: from + 1}} }
	}
	failover := func(s *state) { s.Archive.Forks[3] = wal.Fork{Parent: 2, LSN: 4*size + 500} }
	copied := func(s *state) {
		for file := range s.Segments {
			s.Segments[file], s.HistoryTimes[file.Timeline] = at("23:00"), at("23:00")
		}
	}
	damagedSince := func(clock string) func(*state) {
		return func(s *state) {
			s.Archive.Evidence = pgbackrest.Evidence{pgbackrest.SuspectPeriod(pgbackrest.DamagedSource, "n2", at(clock))}
		}
	}
	noHistory := func(s *state) { delete(s.Archive.Forks, 3); s.backups = s.backups[:2] }
	for _, tc := range []struct {
		name, to string
		change   func(*state)
		want     string // backup/timeline, with ! if the timeline's end may stand for the time
		refusal  string
		other    bool
	}{
		{name: "latest", want: "again/3 morning/3", other: true},
		{name: "before the failover", to: "11:00", want: "morning/2!"},
		{name: "a time that the recovery left out", to: "17:30", want: "evening/2! morning/2!"},
		{name: "while the cluster was lost", to: "19:00", want: "evening/2! morning/2!"},
		{name: "after the recovery", to: "20:30", want: "morning/3"},
		{name: "a later restore does not hide the recovery", to: "17:30", change: restoredAt("21:00", 3), want: "evening/2! morning/2!"},
		{name: "etcd's time counts, not the files'", to: "19:00", change: restoredAt("17:59", 2), want: "morning/3"},
		{name: "the moment of a restore", to: "17:59", change: restoredAt("17:59", 2), want: "evening/2! morning/2!"},
		{name: "archiving ended long before a restore", to: "19:00", change: restoredAt("19:59", 2), want: "evening/2 morning/2"},
		{name: "a restore before a major upgrade", to: "20:30", change: restoredAt("09:00", 7), want: "morning/3"},
		{name: "a restored timeline without WAL", to: "22:00", change: restoredAt("21:00", 3), refusal: "has no WAL of"},
		{name: "a failover that lost WAL", to: "17:30", change: failover, want: "evening/2 morning/2 morning/3"},
		{name: "latest after that failover", change: failover, want: "again/3 morning/3"},
		{name: "a copy's file times prove no timeline's end", to: "20:30", change: copied, want: "evening/2 morning/2"},
		{name: "a copy, with etcd's times", to: "20:30",
			change: func(s *state) { copied(s); restoredAt("17:59", 2)(s) }, want: "morning/3"},
		{name: "checksum errors", change: func(s *state) { s.backups[2].Damaged = true }, want: "morning/3 again/3", other: true},
		{name: "a damaged source", to: "17:30", change: damagedSince("11:00"), want: "morning/2! evening/2!"},
		{name: "all are suspect", change: damagedSince("09:00"), want: "morning/3 again/3", other: true},
		{name: "the older suspect has damaged files", want: "again/3 morning/3", other: true, change: func(s *state) {
			damagedSince("09:00")(s)
			s.Selector.Evidence = pgbackrest.Evidence{pgbackrest.SuspectFiles(s.backups[0])}
		}},
		{name: "a gap after the older backup", change: func(s *state) { delete(s.Segments, file(1, 2)) }, want: "again/3", other: true},
		{name: "no backup on the path", change: func(s *state) { s.backups = s.backups[1:2] },
			refusal: `--to "2026-12-21 17:59:00.999999+00"`},
		{name: "no history file", change: noHistory, refusal: "lacks the history file of timeline 3"},
		{name: "no history file, an earlier time", to: "16:00", change: noHistory, want: "morning/2"},
		{name: "no history file, but a backup", change: func(s *state) { delete(s.Archive.Forks, 3) }, want: "again/3"},
		{name: "a former repository", to: "20:30", change: func(s *state) { s.Closed = true }, want: "morning/3"},
		{name: "latest is in no former repository", change: func(s *state) { s.Closed = true },
			refusal: "missing from 2026-12-21 21:00:00"},
		{name: "skipped timeline numbers", want: "again/11 morning/11", other: true, change: func(s *state) {
			s.Archive.Forks[11], s.Segments[file(11, 6)] = wal.Fork{Parent: 3, LSN: 6 * size}, at("22:00")
		}},
	} {
		s := state{Selector{SegmentSize: size}, pgbackrest.Archive{
			Segments: map[wal.Segment]time.Time{
				file(1, 1): at("10:00"), file(1, 2): at("12:00"), file(2, 3): at("12:02"), file(2, 4): at("14:01"),
				file(2, 5): at("17:00"), file(2, 6): at("17:59"), file(3, 4): at("20:01"), file(3, 5): at("21:00"),
			},
			Forks:        map[uint32]wal.Fork{2: {Parent: 1, LSN: 3 * size}, 3: {Parent: 2, LSN: 4*size + 500, Targeted: true}},
			HistoryTimes: map[uint32]time.Time{2: at("20:02"), 3: at("20:00")}, // a promotion archives all history files again
		}, []pgbackrest.Backup{backup("morning", "10:00", 1, 1), backup("evening", "17:00", 2, 5), backup("again", "21:00", 3, 5)}}
		if tc.change != nil {
			tc.change(&s)
		}
		var to target.Target
		if tc.to != "" {
			to.At = at(tc.to)
		}
		repository := restoretest.ListOnlyRepository{Backups: s.backups, Archives: map[string]pgbackrest.Archive{"15-1": s.Archive}}
		plan, err := s.Plan(t.Context(), repository, to)
		if tc.refusal != "" {
			if err == nil || !strings.Contains(err.Error(), tc.refusal) {
				t.Errorf("%s: got %v, want a refusal with %q", tc.name, err, tc.refusal)
			}
			continue
		}
		var got []string
		for _, c := range plan.Candidates {
			got = append(got, fmt.Sprintf("%s/%d%s", c.Label, c.Timeline, map[bool]string{true: "!"}[c.Abandoned]))
		}
		if strings.Join(got, " ") != tc.want || (plan.AbandonedHint != "") != tc.other {
			t.Errorf("%s: got %v (%q, %v), want %s", tc.name, got, plan.AbandonedHint, err, tc.want)
		}
	}
}

func TestCandidatesOfTwoRepositories(t *testing.T) {
	var all []Candidate
	for day, repo := range []int{1, 2, 1, 2} { // the newest first
		all = append(all, Candidate{Backup: pgbackrest.Backup{Label: fmt.Sprint(day), Repo: repo, Stop: time.Now().AddDate(0, 0, -day)}})
	}
	sortCandidates(all, 2)
	if got := all[0].Label + all[1].Label + all[2].Label + all[3].Label; got != "1023" {
		t.Errorf("the order is %s", got)
	}
}
