package restore

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the host may have no time zone database

	"pgha/internal/pg/pgbackrest"
)

func date(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse("2006-01-02 15:04:05.999999-07", text)
	if err != nil {
		t.Fatal(err)
	}
	return at.UTC()
}

func TestParseTarget(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := date(t, "2026-12-21 14:30:00+00")
	for _, tc := range []struct {
		text string
		want string // the formatted target
		err  string // expected instead of want
	}{
		{text: "latest", want: "latest"},
		{text: " Latest ", want: "latest"},
		{text: "point:before release 7", want: "point:before release 7"},
		{text: "point:", err: "has a name"},
		{text: "point:" + strings.Repeat("x", 64), err: "1 to 63 bytes"},

		{text: "2026-12-21 14:02:59+00", want: "2026-12-21 14:02:59+00"},
		{text: "2026-12-21T14:02:59Z", want: "2026-12-21 14:02:59+00"},
		{text: "2026-12-21 14:02:59.123456+00", want: "2026-12-21 14:02:59.123456+00"},
		{text: "2026-12-21 14:02:59.123 UTC", want: "2026-12-21 14:02:59.123+00"},
		{text: "2026-12-21 14:02+01", want: "2026-12-21 13:02:00+00"},
		{text: "2026-12-21 14:02 +01:00", want: "2026-12-21 13:02:00+00"},
		{text: "2026-12-21 14:02-0330", want: "", err: "in the future: it is 2026-12-21 14:30:00+00"},
		{text: "2026-12-20 14:02-0330", want: "2026-12-20 17:32:00+00"},
		{text: "2026-12-21 15:02 Europe/Berlin", want: "2026-12-21 14:02:00+00"},
		{text: "2026-12-21 15:02 CET", want: "2026-12-21 14:02:00+00"},
		{text: "2026-07-21 15:02 CEST", want: "2026-07-21 13:02:00+00"},
		{text: "15:02+01", want: "2026-12-21 14:02:00+00"},
		{text: "today 9:02+01", want: "2026-12-21 08:02:00+00"},
		{text: "yesterday 23:59:59+01", want: "2026-12-20 22:59:59+00"},
		{text: "10 min ago", want: "2026-12-21 14:20:00+00"},
		{text: "2 hours ago", want: "2026-12-21 12:30:00+00"},
		{text: "213504 days ago", err: "more than 100 years ago"},
		{text: "1d ago", want: "2026-12-20 14:30:00+00"},

		// Missing or ambiguous zones.
		{text: "2026-12-21 14:02:59", err: `add a zone, such as "2026-12-21 14:02:59+01" for this host's time zone, or "2026-12-21 14:02:59+00" for UTC`},
		{text: "11:30", err: `11:30 is ambiguous: add a zone, such as "11:30+01"`},
		{text: "2026-12-21 14:02 IST", err: "IST is ambiguous and is not this host's time zone"},
		{text: "2026-07-21 14:02 CET", err: "CET is ambiguous and is not this host's time zone at that time"},
		{text: "2026-12-21 14:02 Europe/Bärlin", err: "is not a time"},
		{text: "2026-12-21 14:02 Europe/Berlim", err: "does not know the zone Europe/Berlim"},
		{text: "2026-12-21 14:02+25", err: "+25 is not a time zone"},
		// Daylight saving transitions.
		{text: "2026-10-25 02:30 Europe/Berlin", err: "02:30:00 occurred twice on that day in Europe/Berlin: write 02:30:00+02 or 02:30:00+01"},
		{text: "2026-10-25 02:30 CEST", want: "2026-10-25 00:30:00+00"},
		{text: "2026-10-25 02:30 CET", want: "2026-10-25 01:30:00+00"},
		{text: "2026-03-29 02:30 Europe/Berlin", err: "skipped 02:30:00"},

		{text: "16:00+01", err: "in the future: it is 2026-12-21 14:30:00+00. For another day add its date"},
		{text: "2027-01-01 00:00Z", err: "in the future"},
		{text: "2026-12-20", err: "2026-12-20 has no time of day"},
		{text: "2026-02-30 12:00Z", err: "2026-02-30 12:00:00 is not a valid time"},
		{text: "25:00Z", err: "2026-12-21 25:00:00 is not a valid time"},
		{text: "12/11/2026 14:02+00", err: `use a form such as "2026-12-21 14:30:00+00"`},
		{text: "2:02 pm", err: "is not a time"},
		{text: "", err: "is not a time"},
	} {
		got, err := parseTarget(tc.text, now, berlin)
		switch {
		case tc.err != "":
			if err == nil || !strings.Contains(err.Error(), tc.err) {
				t.Errorf("%q: %v, %v, want a refusal with %q", tc.text, got, err, tc.err)
			}
		case err != nil || got.String() != tc.want:
			t.Errorf("%q: %v, %v, want %s", tc.text, got, err, tc.want)
		default:
			if reparsed, err := parseTarget(got.String(), now, time.UTC); err != nil || reparsed != got {
				t.Errorf("%q is told as %s, which is read as %v, %v", tc.text, got, reparsed, err)
			}
		}
	}
}

func TestDecideBaseBackups(t *testing.T) {
	wal := func(timeline, file uint32) pgbackrest.Segment {
		return pgbackrest.Segment{Timeline: timeline, File: file}
	}
	at := func(clock string) time.Time { return date(t, "2026-12-21 "+clock+":00+00") }
	backup := func(label, stop string, timeline, file uint32) pgbackrest.Backup {
		return pgbackrest.Backup{Label: label, Stop: at(stop), From: wal(timeline, file), To: wal(timeline, file)}
	}
	sun, mon := backup("sun", "02:04", 1, 10), backup("mon", "09:40", 1, 40)
	both := []pgbackrest.Backup{sun, mon}
	between := pgbackrest.Gap{First: wal(1, 20), Last: wal(1, 29), After: at("09:10"), Before: at("09:31")}
	atEnd := pgbackrest.Gap{First: wal(1, 50), Last: wal(1, 51), After: at("10:10")}
	for _, tc := range []struct {
		name string
		to   Target
		coverage
		want string // labels
		err  string // expected instead of want
	}{
		{name: "no backup", err: "make one with pgha backup now"},
		{name: "the newest state", coverage: coverage{backups: both}, want: "mon sun"},
		{name: "a time after the newest backup", to: Target{At: at("10:00")}, coverage: coverage{backups: both}, want: "mon sun"},
		{name: "a time between two", to: Target{At: at("09:00")}, coverage: coverage{backups: both}, want: "sun"},
		{name: "the very end of a backup", to: Target{At: at("09:40")}, coverage: coverage{backups: both}, want: "sun"},
		{name: "late in the second in which a backup ended", to: Target{At: at("09:40").Add(999 * time.Millisecond)},
			coverage: coverage{backups: both}, want: "sun"},
		{name: "the second after it", to: Target{At: at("09:40").Add(time.Second)}, coverage: coverage{backups: both}, want: "mon sun"},
		{name: "before the oldest", to: Target{At: at("02:04")}, coverage: coverage{backups: both},
			err: "the oldest time is 2026-12-21 02:04:01+00: there is no earlier backup"},
		{name: "a point may be after any", to: Target{Point: "p"}, coverage: coverage{backups: both}, want: "mon sun"},
		{name: "a gap after the time", to: Target{At: at("09:09")},
			coverage: coverage{backups: both, gaps: []pgbackrest.Gap{between}}, want: "sun"},
		{name: "a time in a gap", to: Target{At: at("09:10")}, coverage: coverage{backups: both, gaps: []pgbackrest.Gap{between}},
			err: "WAL is missing from 2026-12-21 09:10:00+00 to 2026-12-21 09:31:00+00: choose a time before it, or from 2026-12-21 09:40:01+00 on"},
		{name: "a time behind a gap", to: Target{At: at("09:35")},
			coverage: coverage{backups: both, gaps: []pgbackrest.Gap{between}}, err: "WAL is missing from"},
		{name: "a gap before the backup", coverage: coverage{backups: both, gaps: []pgbackrest.Gap{between}}, want: "mon"},
		{name: "a gap at the end, for the newest state", coverage: coverage{backups: both, gaps: []pgbackrest.Gap{atEnd}},
			err: "missing from 2026-12-21 10:10:00+00: choose a time before it"},
		{name: "a gap at the end, for a time before it", to: Target{At: at("10:00")},
			coverage: coverage{backups: both, gaps: []pgbackrest.Gap{atEnd}}, want: "mon sun"},
		{name: "a gap in the only backup", coverage: coverage{backups: both[:1],
			gaps: []pgbackrest.Gap{{First: wal(1, 10), Last: wal(1, 10)}}}, err: "WAL is missing: make a full backup"},
		{name: "a gap in the first backup", to: Target{At: at("09:00")}, coverage: coverage{backups: both,
			gaps: []pgbackrest.Gap{{First: wal(1, 10), Last: wal(1, 10)}}}, err: "choose a time from 2026-12-21 09:40:01+00 on"},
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
	at := func(clock string) time.Time { return date(t, "2026-12-21 "+clock+"+00") }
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

func TestRefuseNotReached(t *testing.T) {
	for _, tc := range []struct {
		to     Target
		newest time.Time
		want   string
	}{
		{Target{At: date(t, "2026-12-21 12:00:00+00")}, date(t, "2026-12-21 10:41:22.5+00"),
			"the newest time is 2026-12-21 10:41:22+00; for the newest state: --to latest"},
		{Target{At: date(t, "2026-12-21 12:00:00+00")}, date(t, "2026-12-21 10:41:22+00"), "the newest time is 2026-12-21 10:41:21+00"},
		{Target{At: date(t, "2026-12-21 12:00:00+00")}, time.Time{}, "nothing was committed between the backup and 2026-12-21 12:00:00+00"},
		{Target{Point: "p"}, date(t, "2026-12-21 10:41:22+00"), `there is no restore point "p"`},
	} {
		if err := refuseNotReached(tc.to, targetNotReachedError{tc.newest}); !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.to, err, tc.want)
		}
	}
}

func TestRelativeTargetUsesRequestTime(t *testing.T) {
	requested := time.Now().Add(-time.Hour)
	to, err := parseTarget("10 min ago", requestTime(requested), time.UTC)
	if err != nil || !to.At.Equal(requested.Add(-10*time.Minute).Truncate(time.Second)) && !to.At.Equal(requested.Add(-10*time.Minute)) {
		t.Errorf("%v, %v", to, err)
	}
	if now := requestTime(time.Time{}); time.Since(now) > time.Minute {
		t.Errorf("without a time: %s", now)
	}
}
