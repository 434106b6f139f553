package api

import (
	"strings"
	"testing"
	"time"
)

func TestBackupsToDo(t *testing.T) {
	now := time.Date(2026, 12, 8, 12, 0, 0, 0, time.UTC)
	ago := func(d time.Duration) *Backup { return &Backup{Started: now.Add(-d), Ended: now.Add(-d)} }
	for _, tc := range []struct {
		name string
		b    *Backups
		r    *ArchiveReport
		want string
	}{
		{"there never were any", nil, nil, ""},
		{"off", &Backups{Last: ago(99 * time.Hour)}, nil, ""},
		{"well", &Backups{On: true, Last: ago(25 * time.Hour)}, &ArchiveReport{Waiting: 3, Since: now.Add(-9 * time.Minute)}, ""},
		{"the first is being made", &Backups{On: true, Since: now.Add(-time.Hour)}, nil, ""},
		{"the first was never made", &Backups{On: true, Since: now.Add(-27 * time.Hour)}, nil, "no backup has been taken"},
		{"old", &Backups{On: true, Last: ago(27 * time.Hour)}, nil, "pgha backup now"},
		{"the store is away", &Backups{On: true, Last: ago(time.Hour)},
			&ArchiveReport{Waiting: 1, Since: now.Add(-11 * time.Minute)}, "WAL has not reached the backup repository"},
		{"the disk fills", &Backups{On: true, Last: ago(time.Hour)},
			&ArchiveReport{Waiting: 9, Since: now.Add(-time.Minute), Lasts: 3 * time.Hour}, "in 3h"},
		{"given up", &Backups{On: true, Last: ago(time.Hour), Paused: true}, nil, "make the repository reachable"},
		{"a restore check that was well", &Backups{On: true, Last: ago(time.Hour), Check: &RestoreCheck{}}, nil, ""},
		{"one that was not", &Backups{On: true, Last: ago(time.Hour), Check: &RestoreCheck{Problem: "x"}}, nil, "pgha backup check"},
		{"a gap", &Backups{On: true, Last: ago(time.Hour), Gaps: []string{"a to b"}}, nil,
			"WAL is missing in the backup repository (a to b)"},
	} {
		got := strings.Join(tc.b.With(tc.r, now).ToDo(now), "\n")
		if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestBackupsLines(t *testing.T) {
	now := time.Date(2026, 12, 8, 12, 0, 0, 0, time.Local)
	full := Backup{Full: true, Started: now.Add(-50 * time.Hour), Ended: now.Add(-49 * time.Hour)}
	b := &Backups{On: true, Store: "file:///mnt/store", From: full.RestorableFrom(),
		LastFull: &full, Last: &full, Next: now.Add(14 * time.Hour)}
	got := strings.Join(b.With(&ArchiveReport{}, now).Lines(now), "\n")
	from := "2026-12-06 11:00:01" + zoneOffset(full.Ended)
	want := "restorable to any time from " + from + " to 2026-12-08 11:59:00" + zoneOffset(now) + ", from file:///mnt/store\n" +
		"last full " + from + " (1h0m0s), next 2026-12-09 02:00\n" +
		"last restore check none yet: the first runs automatically"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if lines := (&Backups{On: true, Store: "x"}).Lines(now); len(lines) != 1 ||
		!strings.Contains(lines[0], "x must first receive a newer full backup") {
		t.Errorf("without a backup: %q", lines)
	}
}

func zoneOffset(t time.Time) string { return strings.TrimSuffix(t.Format("-07:00"), ":00") }

func TestRestorablePeriodEnd(t *testing.T) {
	now := time.Date(2026, 12, 8, 12, 0, 0, 0, time.Local)
	for name, tc := range map[string]struct {
		b    Backups
		r    *ArchiveReport
		want string
	}{
		"no primary":        {Backups{}, nil, "the end of the archived WAL"},
		"archiving paused":  {Backups{Paused: true}, &ArchiveReport{}, "the end of the archived WAL"},
		"WAL waits":         {Backups{}, &ArchiveReport{Waiting: 1, Since: now.Add(-time.Hour)}, "2026-12-08 10:59:00"},
		"a gap":             {Backups{Limit: now.Add(-time.Hour)}, &ArchiveReport{}, "2026-12-08 10:59:59"},
		"a gap, no primary": {Backups{Limit: now.Add(-time.Hour)}, nil, "2026-12-08 10:59:59"},
	} {
		tc.b.On, tc.b.LastFull, tc.b.From = true, &Backup{}, now.AddDate(0, 0, -1)
		if got := tc.b.With(tc.r, now).Lines(now)[0]; !strings.Contains(got, " to "+tc.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestCheckTextIsOneLine(t *testing.T) {
	c := RestoreCheck{Node: "n2", Started: time.Date(2026, 12, 6, 4, 10, 0, 0, time.Local),
		Size: 41 << 30, Duration: 11 * time.Minute, Read: 3 * time.Minute}
	for want, change := range map[string]func(*RestoreCheck){
		" on n2: intact, 41.0 GB in 11m0s; every table and index was read in 3m0s": func(*RestoreCheck) {},
		" on n2: the repository's files are intact, but no restore was tested": func(c *RestoreCheck) {
			c.FilesOnly = "there is no room"
		},
		" on n2: FAILED (pgha backup check)": func(c *RestoreCheck) {
			c.Problem = "heap orders: many\nlines"
		},
	} {
		check := c
		change(&check)
		if got := (&Backups{Check: &check}).CheckText(); !strings.HasPrefix(got, "2026-12-06 04:10:00"+zoneOffset(c.Started)+want) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestLastSuccessfulRestoreCheck(t *testing.T) {
	now := time.Now()
	var never *RestoreCheck
	for _, tc := range []struct {
		c    *RestoreCheck
		want time.Time
	}{
		{never, time.Time{}}, {&RestoreCheck{Started: now}, now}, {&RestoreCheck{Started: now, Problem: "x"}, time.Time{}},
		{&RestoreCheck{Started: now, Problem: "x", LastWhole: now.Add(-time.Hour)}, now.Add(-time.Hour)},
	} {
		if got := tc.c.Whole(); !got.Equal(tc.want) {
			t.Errorf("%+v: whole at %s, want %s", tc.c, got, tc.want)
		}
	}
}

func TestBackupOverdue(t *testing.T) {
	now := time.Now()
	backupAt := func(ago, duration time.Duration) *Backup {
		return &Backup{Started: now.Add(-ago - duration), Ended: now.Add(-ago)}
	}
	for name, c := range map[string]struct {
		b    Backups
		late bool
	}{
		"one a day":                  {Backups{Last: backupAt(25*time.Hour, 0)}, false},
		"none today":                 {Backups{Last: backupAt(27*time.Hour, 0)}, true},
		"a full one that takes long": {Backups{Last: backupAt(28*time.Hour, 0), LastFull: backupAt(170*time.Hour, 8*time.Hour)}, false},
		"none since the first hour":  {Backups{Since: now.Add(-27 * time.Hour)}, true},
	} {
		if got := c.b.Late(now); got > 0 != c.late {
			t.Errorf("%s: late for %s", name, got)
		}
	}
}
