package databases

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
)

func TestPreparedTimelineSkipLeavesGap(t *testing.T) {
	const realHistory = "1\t0/3000000\tno recovery target specified\n"
	for name, c := range map[string]struct {
		skip timelineSkip
		want map[string]string
	}{
		"no streaming":   {timelineSkip{}, map[string]string{}},
		"a skip is over": {timelineSkip{current: 7, next: 7}, map[string]string{}},
		"a skip is pending": {
			timelineSkip{current: 2, next: 7},
			map[string]string{"00000004.history": wal.HistoryPlaceholder, "00000006.history": wal.HistoryPlaceholder},
		},
	} {
		dir := t.TempDir()
		c.want["00000005.history"] = realHistory
		must.Succeed(t, os.WriteFile(filepath.Join(dir, "00000005.history"), []byte(realHistory), 0o600))
		must.Succeed(t, c.skip.prepare(dir, os.Getuid(), os.Getgid()))
		entries, err := os.ReadDir(dir)
		must.Succeed(t, err)
		got := map[string]string{}
		for _, entry := range entries {
			text, err := os.ReadFile(filepath.Join(dir, entry.Name()))
			must.Succeed(t, err)
			got[entry.Name()] = string(text)
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: the files are %q, want %q", name, got, c.want)
		}
	}
}
