//go:build integration || full

package restore

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

// workspaceOf returns a workspace next to the fixture's live data.
func workspaceOfE(f *fixture) Workspace {
	return Workspace{
		Dir: filepath.Join(f.dir, "live.beside"), RunDir: filepath.Join(f.dir, "run"), BinDir: f.bin,
		UID: int(f.user.Uid), GID: int(f.user.Gid), Command: f.command,
	}
}

// planOf chooses the backups for a target. Damage that a recovery finds is stored in the repository.
func planOfE(t *testing.T, f *fixture, to Target) recoveryPlan {
	t.Helper()
	plan, err := selector{segmentSize: pgbackrest.DefaultSegmentSize}.plan(t.Context(), f.repository, to)
	must.Succeed(t, err)
	plan.recorder = func(ctx context.Context, found pgbackrest.Evidence) {
		must.Succeed(t, f.repository.StoreEvidence(ctx, found.Dated(time.Now())))
	}
	return plan
}
