//go:build integration || full

package check

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestCheckDetectsStaleAndCorruptData(t *testing.T) {
	s := restoretest.Start(t)
	ctx := t.Context()
	restoretest.Exec(t, s.Live, "CREATE TABLE orders AS SELECT generate_series(1, 10000) AS id")
	restoretest.Exec(t, s.Live, "CREATE INDEX orders_id ON orders (id)")
	must.Succeed(t, s.Repository.Backup(ctx, 1, true, nil))
	must.Succeed(t, archivewal.Switch(ctx, s.Live)) // after the backup: the heartbeat comes with the WAL
	p := workspaceOf(s)
	restored, err := p.RestoreScratch(ctx, planOf(t, s, target.Latest()), false, engine.Hooks{})
	must.Succeed(t, err)
	defer func() { must.Succeed(t, restored.Destroy(t.Context())) }()

	restart := func() {
		t.Helper()
		restored.Kill()
		restored.Server, err = (&engine.Recovery{Workspace: p}).Replay(ctx, 0, nil)
		must.Succeed(t, err)
	}
	check := func(started time.Time) api.RestoreCheck {
		t.Helper()
		c, err := checkIntegrity(ctx, restored.Server, api.RestoreCheck{Started: started}, time.Time{})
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

	conn, err := restored.Connect(ctx, "postgres")
	must.Succeed(t, err)
	file := filepath.Join(p.DataDir(), restoretest.Query(t, conn, "SELECT pg_relation_filepath('orders_id')"))
	table := filepath.Join(p.DataDir(), restoretest.Query(t, conn, "SELECT pg_relation_filepath('orders')"))
	restoretest.Exec(t, conn, "CHECKPOINT")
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
func workspaceOf(f *restoretest.Fixture) engine.Workspace {
	return engine.Workspace{
		Dir: filepath.Join(f.Dir, "live.beside"), RunDir: filepath.Join(f.Dir, "run"), BinDir: f.Bin,
		UID: int(f.User.Uid), GID: int(f.User.Gid), Command: f.Command,
	}
}

func planOf(t *testing.T, f *restoretest.Fixture, to target.Target) selection.Plan {
	t.Helper()
	plan, err := selection.Selector{SegmentSize: wal.DefaultSegmentSize}.Plan(t.Context(), f.Repository, to)
	must.Succeed(t, err)
	return plan
}
