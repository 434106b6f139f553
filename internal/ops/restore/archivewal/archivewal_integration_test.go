//go:build integration || full

package archivewal

import (
	"testing"

	"pgha/internal/base/stall"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

// A backlog of any size is awaited, as long as its files reach the repository.
func TestArchivingReportsProgress(t *testing.T) {
	f, steps := restoretest.Start(t), 0
	must.Succeed(t, Switch(stall.OnProgress(t.Context(), func() { steps++ }), f.Live))
	var files int
	must.Succeed(t, f.Live.QueryRow(t.Context(), "SELECT archived_count FROM pg_stat_archiver").Scan(&files))
	if steps == 0 || steps > files {
		t.Errorf("%d steps of progress for %d files", steps, files)
	}
}
