package recovery

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/snapfile"
	"pgha/internal/model/config"
)

// The clock was a year ahead for all snapshots but the last.
func TestSnapshotsWithFutureDates(t *testing.T) {
	paths := config.Paths{Lib: t.TempDir()}
	if err := os.Mkdir(paths.Snapshots(), 0o700); err != nil {
		t.Fatal(err)
	}
	var files []string
	for i := range maxSnapshotsPerKind + 1 {
		info := api.SnapshotInfo{Reason: reasonDaily, Generation: 1, Revision: int64(i), At: time.Now()}
		if i < maxSnapshotsPerKind {
			info.At = info.At.AddDate(1, 0, i)
		}
		files = append(files, filepath.Join(paths.Snapshots(), fmt.Sprint(i, api.SnapshotSuffix)))
		if err := snapfile.Write(files[i], info, func(io.Writer) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}
	all, err := api.ListSnapshots(paths)
	if err != nil {
		t.Fatal(err)
	}
	if got := prunable(all); !slices.Equal(got, files[:1]) {
		t.Errorf("pruned %q, want the first", got)
	}
	if got := newerSnapshot(all[1], all); got == nil || got.File != files[maxSnapshotsPerKind] {
		t.Errorf("the newest is %+v", got)
	}
}
