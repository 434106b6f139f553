//go:build integration || full

package datacheck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
)

func overwrite(offset int64, data []byte) func(string) error {
	return func(path string) error {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(data, offset)
		return errors.Join(err, f.Close())
	}
}

func truncateTo(size int64) func(string) error {
	return func(path string) error { return os.Truncate(path, size) }
}

func requireFindings(t *testing.T, found []Finding, want ...string) {
	t.Helper()
	var got []string
	for _, f := range found {
		got = append(got, fmt.Sprintf("%s %s %s %s %s@%d", f.Node, f.Database, f.Kind, f.Name, f.Fault, f.From))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Fatalf("found:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestScan(t *testing.T) {
	p := startPair(t, true)
	t.Run("no false alarm", func(t *testing.T) { testNoFalseAlarm(t, p, 4) })
	t.Run("a replica that is behind", func(t *testing.T) { testReplicaBehind(t, p) })
	t.Run("each kind of damage", func(t *testing.T) { testEachDamage(t, p) })
	t.Run("a database without its map", func(t *testing.T) { testMissingLoginFile(t, p) })
	t.Run("a damaged filenode map", func(t *testing.T) { testInvalidFilenodeMap(t, p) })
	t.Run("lost commits", func(t *testing.T) { testLostCommits(t, p) })
	t.Run("a failing checkpoint", func(t *testing.T) { testFailingCheckpoint(t, p) })
	t.Run("rows of a template", func(t *testing.T) { testForeignPages(t, p) })
	t.Run("a loss on the primary lasts", func(t *testing.T) { testLastingLoss(t, p) })
}

func testEachDamage(t *testing.T, p *pair) {
	flip := overwrite(pageSize+5000, []byte("damaged"))
	cases := []struct {
		node, relation string
		damage         func(path string) error
		want           string
	}{
		{"primary", "'d.t0'", flip, "table d.t0 invalid_page@1"},
		{"replica", "'d.t1'", overwrite(2*pageSize, bytes.Repeat([]byte{0xfe}, 4096)), "table d.t1 invalid_page@2"},
		{"replica", "'d.t2'", overwrite(pageSize, make([]byte, 512)), "table d.t2 invalid_page@1"},
		{"primary", "'d.t3'", overwrite(pageSize, make([]byte, 2*pageSize)), "table d.t3 missing_pages@1"},
		{"replica", "'d.t4'", truncateTo(0), "table d.t4 missing_pages@0"},
		{"primary", "'d.t5'", truncateTo(3*pageSize + 100), "table d.t5 missing_pages@3"},
		{"replica", "'d.t6'", os.Remove, "table d.t6 missing_pages@0"},
		{"replica", "'d.empty'", os.Remove, "table d.empty missing_file@0"},
		{"primary", `'d."Moved away"'`, truncateTo(0), `table d."Moved away" missing_pages@0`},
		{"primary", "'d.hashed'", flip, "index d.hashed invalid_page@1"},
		{"replica", "(SELECT reltoastrelid FROM pg_class WHERE relname = 'wide')", flip, "table d.wide invalid_page@1"},
	}
	p.sql(t, "CREATE SCHEMA d")
	for i := range 7 {
		p.sql(t, fmt.Sprintf("CREATE TABLE d.t%d AS SELECT generate_series(1, 2000) id", i))
	}
	p.sql(t, `CREATE TABLE d.empty (); CREATE TABLE d."Moved away" TABLESPACE extra AS TABLE d.t0;
		CREATE INDEX hashed ON d.t0 USING hash (id); CREATE TABLE d.wide AS SELECT string_agg(md5(id::text), '') FROM d.t0`)
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	var want, bySize []string
	for _, c := range cases {
		must.Succeed(t, c.damage(p.file(t, c.node, c.relation)))
		want = append(want, c.node+" app "+c.want)
		if strings.Contains(c.want, "missing") && c.relation != "'d.t3'" {
			bySize = append(bySize, c.node+" app "+c.want)
		}
	}
	requireFindings(t, p.scan(t, false), want...)
	requireFindings(t, p.scan(t, true), bySize...)
	p.sql(t, "DROP SCHEMA d CASCADE")
	requireFindings(t, p.scan(t, false))
}

// The replica still has the old pages of a table that the primary has shortened, until the confirmation waits for its replay.
func testReplicaBehind(t *testing.T, p *pair) {
	p.sql(t, "CREATE TABLE public.shrinks AS SELECT generate_series(1, 5000) id")
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	const checkpoint = "SELECT checkpoint_lsn FROM pg_control_checkpoint()"
	before := p.sql(t, checkpoint)
	replica := p.servers["replica"]
	replica.SQL(t, "app", "SELECT pg_wal_replay_pause()")
	p.sql(t, "DELETE FROM shrinks", "VACUUM shrinks")
	var isConfirming bool
	defer func() { p.copies[1].Connect = replica.Connect }()
	p.copies[1].Connect = func(ctx context.Context, database string) (*pgx.Conn, error) {
		if p.sql(t, checkpoint) != before {
			isConfirming = true
			replica.SQL(t, "app", "SELECT pg_wal_replay_resume()")
		}
		return replica.Connect(ctx, database)
	}
	requireFindings(t, p.scan(t, true))
	if !isConfirming {
		t.Fatal("the difference was not noticed")
	}
}

// The replica gets the files that a wrong replay of the copy would leave. The primary then has fewer pages, and is intact.
func testForeignPages(t *testing.T, p *pair) {
	primary := p.servers["primary"]
	p.sql(t, "CREATE DATABASE model")
	primary.SQL(t, "model", "CREATE TABLE items AS SELECT generate_series(1, 1000) id", "CREATE INDEX ON items (id)")
	p.sql(t, "CREATE DATABASE shop TEMPLATE model")
	primary.SQL(t, "model", "INSERT INTO items SELECT generate_series(1001, 5000)", "VACUUM FREEZE items")
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	file := func(node, database, relation string) string {
		return p.dataDir(node) + "/" + primary.SQL(t, database, "SELECT pg_relation_filepath('"+relation+"')")
	}
	// The template has the pages that the primary loses here too, but their rows are older than the copy.
	whileDamaged(t, file("primary", "shop", "items"), truncateTo(2*pageSize), func() {
		requireFindings(t, p.scan(t, true), "primary shop table public.items missing_pages@2")
	})
	for _, relation := range []string{"items", "items_id_idx"} {
		later, err := os.ReadFile(file("replica", "model", relation))
		must.Succeed(t, err)
		must.Succeed(t, os.WriteFile(file("replica", "shop", relation), later, 0o600))
	}
	requireFindings(t, p.scan(t, true),
		"replica shop table public.items foreign_pages@5", "replica shop index public.items_id_idx foreign_pages@5")
	p.sql(t, "DROP DATABASE shop", "DROP DATABASE model")
}

func testMissingLoginFile(t *testing.T, p *pair) {
	file := p.dataDir("replica") + "/base/1/pg_filenode.map"
	must.Succeed(t, os.Rename(file, file+".away"))
	requireFindings(t, p.scan(t, true), "replica template1   missing_file@0")
	must.Succeed(t, os.Rename(file+".away", file))
}

// whileDamaged repairs the file after check.
func whileDamaged(t *testing.T, file string, damage func(string) error, check func()) {
	t.Helper()
	intact, err := os.ReadFile(file)
	must.Succeed(t, err)
	must.Succeed(t, damage(file))
	defer func() { must.Succeed(t, overwrite(0, intact)(file)) }()
	check()
}

func testInvalidFilenodeMap(t *testing.T, p *pair) {
	orphan := p.dataDir("primary") + "/base/99"
	must.Succeed(t, os.Mkdir(orphan, 0o755))
	must.Succeed(t, os.WriteFile(orphan+"/pg_filenode.map", make([]byte, 512), 0o644))
	whileDamaged(t, p.dataDir("primary")+"/base/1/pg_filenode.map", overwrite(100, []byte("damaged")), func() {
		if _, err := p.copies[0].Connect(t.Context(), "template1"); !IsCorruption(err) {
			t.Errorf("the login returns %v", err)
		}
		requireFindings(t, p.scan(t, true), "primary template1   invalid_filenode_map@0")
	})
	must.Succeed(t, os.RemoveAll(orphan))
	whileDamaged(t, p.dataDir("replica")+"/global/pg_filenode.map", overwrite(100, []byte("damaged")), func() {
		if _, err := p.copies[1].Inspect(t.Context()); !IsCorruption(err) {
			t.Errorf("without the shared map, the inspection returns %v", err)
		}
	})
}

func testLostCommits(t *testing.T, p *pair) {
	p.sql(t, "SELECT txid_current()")
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	const loss = "    lost_commits@0"
	whileDamaged(t, p.dataDir("replica")+"/pg_xact/0000", truncateTo(0), func() { requireFindings(t, p.compareCommits(t), "replica"+loss) })
	var earlier []Finding
	remaining := func() []Finding {
		found, err := RemainingLosses(t.Context(), earlier, p.copies[:1])
		must.Succeed(t, err)
		return found
	}
	whileDamaged(t, p.dataDir("primary")+"/pg_xact/0000", overwrite(0, zeroPage[:]), func() {
		earlier = p.compareCommits(t)
		requireFindings(t, earlier, "primary"+loss)
		requireFindings(t, remaining(), "primary"+loss)
	})
	requireFindings(t, remaining())
}

func testFailingCheckpoint(t *testing.T, p *pair) {
	p.sql(t, "CREATE TABLE public.busy AS SELECT 1 id")
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	must.Succeed(t, os.Remove(p.file(t, "primary", "'busy'")))
	// A changed page of the missing file would also fail each session that evicts it from this server's few buffers.
	blocker := p.dataDir("primary") + "/pg_logical/mappings"
	must.Succeed(t, os.Rename(blocker, blocker+".away"))
	if err := Checkpoint(t.Context(), p.copies); !errors.Is(err, ErrCheckpoint) {
		t.Errorf("the checkpoint returns %v", err)
	}
	requireFindings(t, p.scan(t, true), "primary app table public.busy missing_file@0")
	must.Succeed(t, os.Rename(blocker+".away", blocker))
	p.sql(t, "DROP TABLE busy")
}

func testLastingLoss(t *testing.T, p *pair) {
	p.sql(t, "CREATE TABLE public.lost AS SELECT generate_series(1, 2000) id", "VACUUM lost")
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	must.Succeed(t, os.Truncate(p.file(t, "primary", "'lost'"), 0))
	earlier := p.scan(t, true)
	remaining := func() []Finding {
		found, err := RemainingLosses(t.Context(), earlier, p.copies)
		must.Succeed(t, err)
		return found
	}
	const loss = " app table public.lost missing_pages@0"
	requireFindings(t, remaining(), "primary"+loss)
	alone, err := FindTruncated(t.Context(), p.copies[0], earlier[0].Horizon, nil)
	must.Succeed(t, err)
	requireFindings(t, alone.Findings, "primary"+loss)
	shared := func() []Finding {
		found, err := SharedTruncations(t.Context(), alone.Findings, p.copies)
		must.Succeed(t, err)
		return found
	}
	requireFindings(t, shared())
	must.Succeed(t, os.Truncate(p.file(t, "replica", "'lost'"), 0)) // as after a new copy
	requireFindings(t, shared(), "replica"+loss)
	requireFindings(t, p.scan(t, true))
	requireFindings(t, remaining(), "primary"+loss, "replica"+loss)
	p.sql(t, "TRUNCATE lost")
	requireFindings(t, remaining())
}

// workloads change the sizes and the names of files in every way. Each runs in a loop, in a session of its own.
var workloads = [][]string{
	{
		"CREATE TABLE a (id int PRIMARY KEY, words text[], place point)", "CREATE INDEX ON a USING hash (id)",
		"INSERT INTO a SELECT i, ARRAY[md5(i::text)], point(i, i) FROM generate_series(1, 4000) i",
		"CREATE INDEX CONCURRENTLY ON a USING gin (words)", "CREATE INDEX CONCURRENTLY ON a USING gist (place)", "CHECKPOINT",
		"DELETE FROM a WHERE id > 500", "VACUUM a", "UPDATE a SET id = -id", "VACUUM FULL a", "ALTER TABLE a SET TABLESPACE extra",
		"REINDEX TABLE CONCURRENTLY a", "ALTER TABLE a SET UNLOGGED", "ALTER TABLE a SET LOGGED", "TRUNCATE a", "DROP TABLE a",
	},
	{
		"CREATE TABLE IF NOT EXISTS b (id int)", "COPY b FROM PROGRAM 'seq 30000'", "CHECKPOINT", "SELECT pg_sleep(0.2)", "DELETE FROM b",
		"VACUUM b", "BEGIN; CREATE TABLE aborted AS SELECT generate_series(1, 9000); ROLLBACK",
		"CREATE TEMP TABLE scratch AS SELECT generate_series(1, 9000)", "DROP TABLE scratch",
	},
	{
		"CREATE DATABASE c TEMPLATE template0 STRATEGY file_copy", "SELECT pg_sleep(0.3)", "ALTER DATABASE c SET TABLESPACE extra",
		"SELECT pg_sleep(0.3)", "DROP DATABASE c",
	},
}

func (p *pair) runWorkload(ctx context.Context, statements []string, stop *atomic.Bool) error {
	conn, err := p.copies[0].Connect(ctx, "app")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	for !stop.Load() {
		for _, sql := range slices.Insert(statements, 0, "SET search_path = public") {
			if _, err := conn.Exec(ctx, sql); err != nil {
				return fmt.Errorf("%s: %w", sql, err)
			}
		}
	}
	return nil
}

func testNoFalseAlarm(t *testing.T, p *pair, scans int) {
	var stop atomic.Bool
	var sessions sync.WaitGroup
	defer sessions.Wait()
	defer stop.Store(true)
	for _, statements := range workloads {
		sessions.Go(func() {
			if err := p.runWorkload(t.Context(), statements, &stop); err != nil {
				t.Error(err)
			}
		})
	}
	for range scans {
		must.Succeed(t, Checkpoint(t.Context(), p.copies))
		requireFindings(t, p.scan(t, false))
		requireFindings(t, p.compareCommits(t))
	}
}
