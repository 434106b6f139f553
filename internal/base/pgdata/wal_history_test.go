package pgdata

import (
	"os"
	"path/filepath"
	"testing"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
)

func TestFindAbandonedTimeline(t *testing.T) {
	const ofSecond, ofThird = "1\t0/100\n2\t0/500\n", "1\t0/100\n2\t0/500\n3\t0/600\n"
	points := recoveryPoints{checkpointTimeline: 2, checkpoint: 0x200, consistent: 0x500}
	for name, c := range map[string]struct {
		histories                 []string // of the timelines from 3 on
		wantAbandoned, wantLatest uint32
	}{
		"no later timeline":            {nil, 0, 2},
		"two promotions in a row":      {[]string{ofSecond, ofThird}, 0, 4},
		"a skipped number":             {[]string{wal.HistoryPlaceholder, ofSecond}, 0, 4},
		"two promotions from the data": {[]string{ofSecond, wal.HistoryPlaceholder, ofSecond}, 3, 5},
		"a branch of an ancestor":      {[]string{"1\t0/80\n", ofSecond}, 0, 4},
		"the data has diverged":        {[]string{ofSecond, "1\t0/100\n2\t0/400\n"}, 0, 4},
	} {
		dir := t.TempDir()
		must.Succeed(t, os.Mkdir(filepath.Join(dir, "pg_wal"), 0o700))
		for i, text := range c.histories {
			must.Succeed(t, os.WriteFile(filepath.Join(dir, "pg_wal", wal.HistoryName(uint32(3+i))), []byte(text), 0o600))
		}
		abandoned, latest, err := findAbandonedTimeline(dir, points)
		if abandoned != c.wantAbandoned || latest != c.wantLatest || err != nil {
			t.Errorf("%s: abandoned %d, latest %d, error %v", name, abandoned, latest, err)
		}
	}
}
