//go:build integration || full

package patroni

import (
	"os"
	"strings"
	"testing"
	"time"
)

// checkStartable damages a data directory from initdb in several ways, and repairs it each time.
func checkStartable(t *testing.T, dir string) {
	t.Helper()
	refused := func(want string) {
		t.Helper()
		if err := CheckStartable(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("CheckStartable = %v, want %q", err, want)
		}
	}
	marker := dir + "/" + rewindMarker
	must(t, os.WriteFile(marker, nil, 0o600))
	must(t, CheckStartable(dir)) // pg_rewind has changed nothing yet
	must(t, os.Chtimes(marker, time.Time{}, time.Unix(1, 0)))
	refused("unfinished pg_rewind")
	must(t, os.Remove(marker))

	must(t, os.Symlink("/nonexistent", dir+"/pg_tblspc/1"))
	refused("tablespace is missing")
	must(t, os.Remove(dir+"/pg_tblspc/1"))

	must(t, os.Rename(dir+"/pg_wal", dir+"/moved"))
	refused("lacks the last checkpoint")
	must(t, os.Rename(dir+"/moved", dir+"/pg_wal"))
}
