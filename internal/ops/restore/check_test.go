//go:build integration || full

package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

func TestCheckDetectsStaleAndCorruptData(t *testing.T) {
	s := newFixture(t)
	ctx := t.Context()
	execSQL(t, s.live, "CREATE TABLE orders AS SELECT generate_series(1, 10000) AS id")
	execSQL(t, s.live, "CREATE INDEX orders_id ON orders (id)")
	must.Succeed(t, s.repository.Backup(ctx, 1, true, nil))
	must.Succeed(t, switchAndArchiveWAL(ctx, s.live)) // after the backup: the heartbeat comes with the WAL
	p := workspaceOfC(s)
	restored, err := p.restoreScratch(ctx, planOfC(t, s, Latest()), false, progressHooks{})
	must.Succeed(t, err)
	defer func() { must.Succeed(t, restored.destroy(t.Context())) }()

	restart := func() {
		t.Helper()
		restored.kill()
		restored.scratchServer, err = (&recovery{Workspace: p}).replay(ctx, 0, nil)
		must.Succeed(t, err)
	}
	check := func(started time.Time) api.RestoreCheck {
		t.Helper()
		c, err := checkIntegrity(ctx, restored.scratchServer, api.RestoreCheck{Started: started}, time.Time{})
		must.Succeed(t, err)
		restart() // the check stops the server
		return c
	}
	if c := check(time.Now()); c.Problem != "" || c.Newest.IsZero() || c.Read <= 0 {
		t.Errorf("a whole database: %+v", c)
	}
	if c := check(time.Now().Add(time.Hour)); !strings.Contains(c.Problem, "later commits are not in the repository") {
		t.Errorf("one that is an hour old: %+v", c)
	}

	conn, err := restored.connect(ctx, "postgres")
	must.Succeed(t, err)
	file := filepath.Join(p.dataDir(), queryString(t, conn, "SELECT pg_relation_filepath('orders_id')"))
	table := filepath.Join(p.dataDir(), queryString(t, conn, "SELECT pg_relation_filepath('orders')"))
	execSQL(t, conn, "CHECKPOINT")
	must.Succeed(t, conn.Close(ctx))
	must.Succeed(t, os.Truncate(table, 0))
	if c := check(time.Now()); !c.Damaged || !strings.Contains(c.Problem, "database postgres, table public.orders") {
		t.Errorf("one with an emptied table: %+v", c)
	}
	pages, err := os.ReadFile(file)
	must.Succeed(t, err)
	for i := 3*8192 + 100; i < 4*8192; i++ { // a leaf of the index
		pages[i] = 0x5a
	}
	must.Succeed(t, os.WriteFile(file, pages, 0o600))
	restart() // the server has the page in its cache
	if c := check(time.Now()); !strings.Contains(c.Problem, "is damaged") || !strings.Contains(c.Problem, "orders_id") {
		t.Errorf("one with a damaged index: %+v", c)
	}
}

// workspaceOf returns a workspace next to the fixture's live data.
func workspaceOfC(f *fixture) Workspace {
	return Workspace{
		Dir: filepath.Join(f.dir, "live.beside"), RunDir: filepath.Join(f.dir, "run"), BinDir: f.bin,
		UID: int(f.user.Uid), GID: int(f.user.Gid), Command: f.command,
	}
}

func planOfC(t *testing.T, f *fixture, to Target) recoveryPlan {
	t.Helper()
	plan, err := selector{segmentSize: pgbackrest.DefaultSegmentSize}.plan(t.Context(), f.repository, to)
	must.Succeed(t, err)
	return plan
}
