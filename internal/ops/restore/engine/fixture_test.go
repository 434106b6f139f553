//go:build integration || full

package engine

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

// workspaceOf returns a workspace next to the fixture's live data.
func workspaceOf(f *restoretest.Fixture) Workspace {
	return Workspace{
		Dir: filepath.Join(f.Dir, "live.beside"), RunDir: filepath.Join(f.Dir, "run"), BinDir: f.Bin,
		UID: int(f.User.Uid), GID: int(f.User.Gid), Command: f.Command,
	}
}

// planOf chooses the backups for a target. Damage that a recovery finds is stored in the repository.
func planOf(t *testing.T, f *restoretest.Fixture, to target.Target) selection.Plan {
	t.Helper()
	plan, err := selection.Selector{SegmentSize: wal.DefaultSegmentSize}.Plan(t.Context(), f.Repository, to)
	must.Succeed(t, err)
	plan.Recorder = func(ctx context.Context, found pgbackrest.Evidence) {
		must.Succeed(t, f.Repository.StoreEvidence(ctx, found.Dated(time.Now())))
	}
	return plan
}
