//go:build integration || full

package restore

import (
	"testing"

	"pgha/internal/base/stall"
	"pgha/tests/kit/must"
)

// A backlog of any size is awaited, as long as its files reach the repository.
func TestArchivingReportsProgress(t *testing.T) {
	f, steps := newFixture(t), 0
	must.Succeed(t, switchAndArchiveWAL(stall.OnProgress(t.Context(), func() { steps++ }), f.live))
	var files int
	must.Succeed(t, f.live.QueryRow(t.Context(), "SELECT archived_count FROM pg_stat_archiver").Scan(&files))
	if steps == 0 || steps > files {
		t.Errorf("%d steps of progress for %d files", steps, files)
	}
}
