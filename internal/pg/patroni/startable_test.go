//go:build integration || full

package patroni

import (
	"os"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/must"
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
	must.Succeed(t, os.WriteFile(marker, nil, 0o600))
	must.Succeed(t, CheckStartable(dir)) // pg_rewind has changed nothing yet
	must.Succeed(t, os.Chtimes(marker, time.Time{}, time.Unix(1, 0)))
	refused("unfinished pg_rewind")
	must.Succeed(t, os.Remove(marker))

	must.Succeed(t, os.Symlink("/nonexistent", dir+"/pg_tblspc/1"))
	refused("tablespace is missing")
	must.Succeed(t, os.Remove(dir+"/pg_tblspc/1"))

	must.Succeed(t, os.Rename(dir+"/pg_wal", dir+"/moved"))
	refused("lacks the last checkpoint")
	must.Succeed(t, os.Rename(dir+"/moved", dir+"/pg_wal"))

	must.Succeed(t, os.Rename(dir+"/base", dir+"/moved"))
	refused("has lost base")
	must.Succeed(t, os.Rename(dir+"/moved", dir+"/base"))
}
