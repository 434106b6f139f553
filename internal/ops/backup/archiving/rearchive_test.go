package archiving

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"pgha/internal/base/wal"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/must"
)

func walName(timeline, number uint32) string {
	return wal.Segment{Timeline: timeline, File: number}.String()
}

func TestDecideUnarchived(t *testing.T) {
	var many []string
	for i := range uint32(200) {
		many = append(many, walName(1, i))
	}
	five := []string{walName(1, 3), walName(1, 4), walName(1, 5), walName(2, 5), walName(2, 6)}
	for _, tc := range []struct {
		name            string
		marked, present []string
		last            string
		want            []string
	}{
		{"all was archived", five, five, walName(2, 6), nil},
		{"the last two were not", five, five, walName(1, 5), five[3:]},
		{"after a failover: what the one before had not", five, five, walName(1, 4), five[2:]},
		{"the last was a note about a file", five, five, walName(1, 5) + ".00000028.backup", five[3:]},
		{"the last is not known", five, five, "", five},
		{"the last was a history file, which goes before its turn", five, five, "00000002.history", five},
		{"not known, and too many: the newest", many, many, "", many[72:]},
		{"known: all of them", many, many, walName(1, 9), many[10:]},
		{"files that are gone", five, five[:4], walName(1, 5), five[3:4]},
		{"no other files", []string{walName(1, 3) + ".00000028.backup", "x"}, []string{walName(1, 3) + ".00000028.backup", "x"}, "", nil},
	} {
		got := decideUnarchived(tc.marked, tc.present, Progress{Last: tc.last})
		if diff := cmp.Diff(tc.want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tc.name, diff)
		}
	}
}

func TestDecideUnarchivedHistory(t *testing.T) {
	all := []string{"00000002.history", "00000003.history", "00000004.history", "00000005.history"}
	switches := []patroni.HistoryEntry{
		{Timeline: 1, Timestamp: "2026-05-04T01:00:00.123456+00:00"},
		{Timeline: 2, Timestamp: "2026-05-04T05:00:00+02:00"},
		{Timeline: 3},
		{Timeline: 4, Timestamp: "2026-05-04T07:00:00.5+00:00"},
	}
	for _, tc := range []struct {
		name      string
		last      string
		sinceHour int
		want      []string
	}{
		{"archiving was never interrupted", walName(4, 6), 0, all[2:]},
		{"the last file is not known", "", 0, all},
		{"a promotion followed the interruption", walName(3, 6), 2, all[1:]},
		{"no promotion followed the interruption", walName(5, 6), 8, all},
		{"the promotion after the interruption has archived nothing", walName(4, 6), 6, all},
		{"the promotion after the interruption has no time", walName(4, 6), 4, all},
	} {
		progress := Progress{Last: tc.last, Since: time.Date(2026, 5, 4, tc.sinceHour, 0, 0, 0, time.UTC), Switches: switches}
		if diff := cmp.Diff(tc.want, decideUnarchived(all, all, progress)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tc.name, diff)
		}
	}
}

func TestRearchive(t *testing.T) {
	dir := t.TempDir()
	status := filepath.Join(dir, "pg_wal/archive_status")
	if err := os.MkdirAll(status, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"../" + walName(1, 3), "../" + walName(1, 4), "../" + walName(1, 5),
		walName(1, 3) + ".done", walName(1, 4) + ".done", walName(1, 5) + ".ready"} {
		if err := os.WriteFile(filepath.Join(status, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range [][]string{{walName(1, 4)}, nil} { // the second time there is nothing to do
		got, err := Rearchive(dir, Progress{Last: walName(1, 3)})
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%v (-want +got):\n%s", err, diff)
		}
	}
	remaining, err := ListTrimSuffix(status, "")
	if diff := cmp.Diff([]string{walName(1, 3) + ".done", walName(1, 4) + ".ready", walName(1, 5) + ".ready"}, remaining); err != nil ||
		diff != "" {
		t.Errorf("%v (-want +got):\n%s", err, diff)
	}
	if _, err := Rearchive(filepath.Join(dir, "none"), Progress{}); err == nil {
		t.Error("no error without a data directory")
	}
}

// A former primary keeps the marks of the files that it could not archive.
func TestBacklogBeginsAtPromotion(t *testing.T) {
	dir := t.TempDir()
	status := filepath.Join(dir, "pg_wal/archive_status")
	must.Succeed(t, os.MkdirAll(status, 0o700))
	hourAgo := time.Now().Add(-time.Hour)
	for _, name := range []string{"../" + walName(1, 3), "../" + walName(2, 4), walName(1, 3) + ".ready", walName(2, 4) + ".done"} {
		must.Succeed(t, os.WriteFile(filepath.Join(status, name), nil, 0o600))
		must.Succeed(t, os.Chtimes(filepath.Join(status, name), hourAgo, hourAgo))
	}
	promotion := time.Now()
	_, err := Rearchive(dir, Progress{Last: walName(1, 3)})
	must.Succeed(t, err)
	backlog, err := Backlog(dir)
	must.Succeed(t, err)
	if backlog.Waiting != 2 || backlog.Since.Before(promotion.Truncate(time.Second)) {
		t.Errorf("the backlog is %+v, want 2 files since %v", backlog, promotion)
	}
}

func TestRearchiveSkipsPlaceholders(t *testing.T) {
	dir := t.TempDir()
	walDir, status := dir+"/pg_wal/", dir+"/pg_wal/archive_status/"
	err := os.MkdirAll(status, 0o700)
	for name, text := range map[string]string{"00000002.history": wal.HistoryPlaceholder, "00000003.history": "1\t0/1\n"} {
		err = errors.Join(err, os.WriteFile(walDir+name, []byte(text), 0o600), os.WriteFile(status+name+".done", nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Rearchive(dir, Progress{}); err != nil || !slices.Equal(got, []string{"00000003.history"}) {
		t.Errorf("archived %q, %v", got, err)
	}
}
