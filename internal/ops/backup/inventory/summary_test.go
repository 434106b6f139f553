package inventory

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
)

func TestSummarize(t *testing.T) {
	now := time.Date(2026, 12, 8, 12, 0, 0, 0, time.UTC) // a Tuesday
	at := func(day, hour int) time.Time { return time.Date(2026, 12, day, hour, 0, 0, 0, time.UTC) }
	backups := []pgbackrest.Backup{
		{Label: "before", Full: true, Start: at(1, 2), Stop: at(1, 3)},
		{Label: "full", Full: true, Start: at(6, 2), Stop: at(6, 3)},
		{Label: "incremental", Start: at(7, 2), Stop: at(7, 3)},
	}
	v := settings.Stored{On: true, Settings: settings.Settings{Store: "file:///mnt/store"}, Since: at(5, 0)}
	s := Summarize(v, backups, nil, 0, now)
	if !s.From.Equal(at(6, 3).Add(time.Second)) || s.LastFull.Label != "full" ||
		s.Last.Label != "incremental" || !s.Next.Equal(at(9, 2)) || s.NextFull {
		t.Errorf("got %+v", s)
	}
	if s := Summarize(v, backups[:1], nil, 0, now); s.LastFull != nil || !s.From.IsZero() {
		t.Errorf("a backup from before a pause counts: %+v", s)
	}
	if s := Summarize(v, backups, nil, 0, at(12, 12)); !s.NextFull || !s.Next.Equal(at(13, 2)) {
		t.Errorf("the next full one: %+v", s)
	}
}

func TestStatusIgnoresFutureBackups(t *testing.T) {
	s := Summarize(settings.Stored{On: true}, backuptest.ParseBackups("F90 F2 F91 I92"), nil, 0, backuptest.OnDay(5))
	if s.Last.Label != "F2" || !s.From.Equal(s.LastFull.RestorableFrom()) || s.Late(backuptest.OnDay(5)) != 3*dates.Day {
		t.Errorf("%+v", s)
	}
}

func TestWindowShowsSuspects(t *testing.T) {
	for labels, want := range map[string]string{"F1 F2": "", "F1 f2": "restores avoid", "f1 F2": "times before", "f1": "every restore"} {
		status := Summarize(settings.Stored{On: true}, backuptest.ParseBackups(labels), nil, 0, backuptest.OnDay(3))
		summarizeSuspects(&status, backuptest.ParseBackups(labels))
		line := status.Lines(backuptest.OnDay(3))[0]
		if !strings.Contains(line, want) || strings.Contains(line, "suspect") != (want != "") {
			t.Errorf("%s: %s", labels, line)
		}
	}
}
