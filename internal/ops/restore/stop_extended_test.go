//go:build full && extended

package restore

import (
	"errors"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

func TestRestoreWithMisdatedBackups(t *testing.T) {
	f := newClockFixture(t)
	before := f.execAt(t, 0, "INSERT INTO orders VALUES (1)")
	f.execAt(t, 0, "DELETE FROM orders")
	must.Succeed(t, f.repository.Backup(t.Context(), 1, false, nil))
	must.Succeed(t, switchAndArchiveWAL(t.Context(), f.live))

	// As if a slow clock had dated the second backup before the target.
	plan := planOfE(t, f.fixture, Latest())
	plan.to = before
	got, err := workspaceOfE(f.fixture).restoreScratch(t.Context(), plan, true, progressHooks{})
	must.Succeed(t, err)
	rows, err := got.queryColumn(t.Context(), ordersSQL)
	must.Succeed(t, got.destroy(t.Context()))
	if err != nil || len(rows) != 1 || !got.from.Full {
		t.Errorf("the backup %s gives %q (%v)", got.from.Label, rows, err)
	}
}

// PostgreSQL must not stop at a misdated commit, however far it is from the target.
func TestRestoreLongAfterFastClock(t *testing.T) {
	f := newClockFixture(t)
	f.execAt(t, 0, "CREATE DATABASE shop")
	f.execAt(t, 20*24*time.Hour, "INSERT INTO orders VALUES (1)")
	for range 6 {
		must.Succeed(t, switchAndArchiveWAL(t.Context(), f.live))
	}
	to := f.execAt(t, 0, "SELECT pg_replication_origin_create('feed')", "SELECT pg_replication_origin_session_setup('feed')",
		"SELECT pg_logical_emit_message(true, '', repeat('x', 40000000))", "INSERT INTO orders VALUES (2)")
	f.execAt(t, 0, "DROP DATABASE shop", "INSERT INTO orders VALUES (3)")
	must.Succeed(t, switchAndArchiveWAL(t.Context(), f.live))
	const query = "SELECT datname::text FROM pg_database WHERE datname = 'shop' AND datconnlimit = -1 UNION " + ordersSQL
	checkRestore(t, f.fixture, to, query, "1 2 shop")

	plan := planOfE(t, f.fixture, f.now(t))
	if _, err := workspaceOfE(f.fixture).restoreScratch(t.Context(), plan, true, progressHooks{}); !errors.As(err, new(targetNotReachedError)) {
		t.Fatalf("a time after the last commit: %v", err)
	}
	plan.candidates[0].abandoned = true
	got, err := workspaceOfE(f.fixture).restoreScratch(t.Context(), plan, true, progressHooks{})
	must.Succeed(t, err)
	rows, err := got.queryColumn(t.Context(), ordersSQL)
	must.Succeed(t, got.destroy(t.Context()))
	if err != nil || len(rows) != 3 {
		t.Errorf("the end of an abandoned timeline has %q (%v)", rows, err)
	}
}
