package selection

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/restoretest"
)

// the host may have no time zone database

func TestDecideBaseBackups(t *testing.T) {
	segment := func(timeline, file uint32) wal.Segment {
		return wal.Segment{Timeline: timeline, File: file}
	}
	at := func(clock string) time.Time { return restoretest.Date(t, "2026-12-21 "+clock+":00+00") }
	backup := func(label, stop string, timeline, file uint32) pgbackrest.Backup {
		return pgbackrest.Backup{Label: label, Stop: at(stop), From: segment(timeline, file), To: segment(timeline, file)}
	}
	sun, mon := backup("sun", "02:04", 1, 10), backup("mon", "09:40", 1, 40)
	both := []pgbackrest.Backup{sun, mon}
	between := pgbackrest.Gap{First: segment(1, 20), Last: segment(1, 29), After: at("09:10"), Before: at("09:31")}
	atEnd := pgbackrest.Gap{First: segment(1, 50), Last: segment(1, 51), After: at("10:10")}
	for _, tc := range []struct {
		name string
		to   target.Target
		coverage
		want string // labels
		err  string // expected instead of want
	}{
		{name: "no backup", err: "make one with pgha backup now"},
		{name: "the newest state", coverage: coverage{backups: both}, want: "mon sun"},
		{name: "a time after the newest backup", to: target.Target{At: at("10:00")}, coverage: coverage{backups: both}, want: "mon sun"},
		{name: "a time between two", to: target.Target{At: at("09:00")}, coverage: coverage{backups: both}, want: "sun"},
		{name: "the very end of a backup", to: target.Target{At: at("09:40")}, coverage: coverage{backups: both}, want: "sun"},
		{name: "late in the second in which a backup ended", to: target.Target{At: at("09:40").Add(999 * time.Millisecond)},
			coverage: coverage{backups: both}, want: "sun"},
		{name: "the second after it", to: target.Target{At: at("09:40").Add(time.Second)},
			coverage: coverage{backups: both}, want: "mon sun"},
		{name: "before the oldest", to: target.Target{At: at("02:04")}, coverage: coverage{backups: both},
			err: "the oldest time is 2026-12-21 02:04:01+00: there is no earlier backup"},
		{name: "a point may be after any", to: target.Target{Point: "p"}, coverage: coverage{backups: both}, want: "mon sun"},
		{name: "a gap after the time", to: target.Target{At: at("09:09")},
			coverage: coverage{backups: both, gaps: []pgbackrest.Gap{between}}, want: "sun"},
		{name: "a time in a gap", to: target.Target{At: at("09:10")}, coverage: coverage{backups: both, gaps: []pgbackrest.Gap{between}},
			err: "WAL is missing from 2026-12-21 09:10:00+00 to 2026-12-21 09:31:00+00: choose a time before it, or from 2026-12-21 09:40:01+00 on"},
		{name: "a time behind a gap", to: target.Target{At: at("09:35")},
			coverage: coverage{backups: both, gaps: []pgbackrest.Gap{between}}, err: "WAL is missing from"},
		{name: "a gap before the backup", coverage: coverage{backups: both, gaps: []pgbackrest.Gap{between}}, want: "mon"},
		{name: "a gap at the end, for the newest state", coverage: coverage{backups: both, gaps: []pgbackrest.Gap{atEnd}},
			err: "missing from 2026-12-21 10:10:00+00: choose a time before it"},
		{name: "a gap at the end, for a time before it", to: target.Target{At: at("10:00")},
			coverage: coverage{backups: both, gaps: []pgbackrest.Gap{atEnd}}, want: "mon sun"},
		{name: "a gap in the only backup", coverage: coverage{backups: both[:1],
			gaps: []pgbackrest.Gap{{First: segment(1, 10), Last: segment(1, 10)}}}, err: "WAL is missing: make a full backup"},
		{name: "a gap in the first backup", to: target.Target{At: at("09:00")}, coverage: coverage{backups: both,
			gaps: []pgbackrest.Gap{{First: segment(1, 10), Last: segment(1, 10)}}}, err: "choose a time from 2026-12-21 09:40:01+00 on"},
	} {
		got, err := decideBaseBackups(tc.to, tc.coverage)
		var labels []string
		for _, b := range got {
			labels = append(labels, b.Label)
		}
		if tc.err != "" {
			if err == nil || !strings.Contains(err.Error(), tc.err) {
				t.Errorf("%s: %v, %v, want a refusal with %q", tc.name, labels, err, tc.err)
			}
			continue
		}
		if err != nil || strings.Join(labels, " ") != tc.want {
			t.Errorf("%s: %v, %v, want %s", tc.name, labels, err, tc.want)
		}
	}
}

func TestCoverageUntil(t *testing.T) {
	at := func(clock string) time.Time { return restoretest.Date(t, "2026-12-21 "+clock+"+00") }
	k := coverage{backups: []pgbackrest.Backup{{Label: "old", Stop: at("02:00:00")}, {Label: "new", Stop: at("09:00:00")}}}
	for _, tc := range []struct {
		at   time.Time
		want int
	}{{time.Time{}, 2}, {at("10:00:00"), 2}, {at("09:00:00"), 1}, {at("08:00:00"), 1}, {at("01:00:00"), 2}} {
		if got := k.until(tc.at); len(got.backups) != tc.want || got.backups[0].Label != "old" {
			t.Errorf("until %s: %+v", tc.at, got.backups)
		}
	}
}
