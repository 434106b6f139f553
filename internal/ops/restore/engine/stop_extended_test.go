//go:build full && extended

package engine

import (
	"errors"
	"testing"
	"time"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestRestoreWithMisdatedBackups(t *testing.T) {
	f := restoretest.StartWithClock(t)
	before := f.ExecAt(t, 0, "INSERT INTO orders VALUES (1)")
	f.ExecAt(t, 0, "DELETE FROM orders")
	must.Succeed(t, f.Repository.Backup(t.Context(), 1, false, nil))
	must.Succeed(t, archivewal.Switch(t.Context(), f.Live))

	// As if a slow clock had dated the second backup before the target.
	plan := planOf(t, f.Fixture, target.Latest())
	plan.To = before
	got, err := workspaceOf(f.Fixture).RestoreScratch(t.Context(), plan, true, Hooks{})
	must.Succeed(t, err)
	rows, err := got.QueryColumn(t.Context(), ordersSQL)
	must.Succeed(t, got.Destroy(t.Context()))
	if err != nil || len(rows) != 1 || !got.From.Full {
		t.Errorf("the backup %s gives %q (%v)", got.From.Label, rows, err)
	}
}

// PostgreSQL must not stop at a misdated commit, however far it is from the target.
func TestRestoreLongAfterFastClock(t *testing.T) {
	f := restoretest.StartWithClock(t)
	f.ExecAt(t, 0, "CREATE DATABASE shop")
	f.ExecAt(t, 20*24*time.Hour, "INSERT INTO orders VALUES (1)")
	for range 6 {
		must.Succeed(t, archivewal.Switch(t.Context(), f.Live))
	}
	to := f.ExecAt(t, 0, "SELECT pg_replication_origin_create('feed')", "SELECT pg_replication_origin_session_setup('feed')",
		"SELECT pg_logical_emit_message(true, '', repeat('x', 40000000))", "INSERT INTO orders VALUES (2)")
	f.ExecAt(t, 0, "DROP DATABASE shop", "INSERT INTO orders VALUES (3)")
	must.Succeed(t, archivewal.Switch(t.Context(), f.Live))
	const query = "SELECT datname::text FROM pg_database WHERE datname = 'shop' AND datconnlimit = -1 UNION " + ordersSQL
	checkRestore(t, f.Fixture, to, query, "1 2 shop")

	plan := planOf(t, f.Fixture, f.Now(t))
	if _, err := workspaceOf(f.Fixture).RestoreScratch(t.Context(), plan, true, Hooks{}); !errors.As(err, new(TargetNotReachedError)) {
		t.Fatalf("a time after the last commit: %v", err)
	}
	plan.Candidates[0].Abandoned = true
	got, err := workspaceOf(f.Fixture).RestoreScratch(t.Context(), plan, true, Hooks{})
	must.Succeed(t, err)
	rows, err := got.QueryColumn(t.Context(), ordersSQL)
	must.Succeed(t, got.Destroy(t.Context()))
	if err != nil || len(rows) != 3 {
		t.Errorf("the end of an abandoned timeline has %q (%v)", rows, err)
	}
}
