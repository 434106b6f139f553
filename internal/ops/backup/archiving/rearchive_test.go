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
	histories := []string{"00000002.history", "00000003.history", "00000004.history"}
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
		{"history files from the timeline of the last on", histories, histories, walName(3, 6), histories[1:]},
		{"all history files if the last is not known", histories, histories, "", histories},
		{"no other files", []string{walName(1, 3) + ".00000028.backup", "x"}, []string{walName(1, 3) + ".00000028.backup", "x"}, "", nil},
	} {
		if diff := cmp.Diff(tc.want, decideUnarchived(tc.marked, tc.present, tc.last), cmpopts.EquateEmpty()); diff != "" {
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
		got, err := Rearchive(dir, walName(1, 3))
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%v (-want +got):\n%s", err, diff)
		}
	}
	remaining, err := ListTrimSuffix(status, "")
	if diff := cmp.Diff([]string{walName(1, 3) + ".done", walName(1, 4) + ".ready", walName(1, 5) + ".ready"}, remaining); err != nil ||
		diff != "" {
		t.Errorf("%v (-want +got):\n%s", err, diff)
	}
	if _, err := Rearchive(filepath.Join(dir, "none"), ""); err == nil {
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
	_, err := Rearchive(dir, walName(1, 3))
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
	if got, err := Rearchive(dir, ""); err != nil || !slices.Equal(got, []string{"00000003.history"}) {
		t.Errorf("archived %q, %v", got, err)
	}
}
