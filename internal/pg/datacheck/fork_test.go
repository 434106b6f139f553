//go:build full

package datacheck

import (
	"os"
	"slices"
	"strconv"
	"testing"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
)

func TestDivergedFindsOnlyLosses(t *testing.T) {
	p := startPair(t, true)
	former, promoted := p.servers["primary"], p.servers["replica"]
	number := func(expression string) uint64 {
		n, err := strconv.ParseUint(promoted.SQL(t, "app", "SELECT "+expression), 10, 64)
		must.Succeed(t, err)
		return n
	}
	const rows = " AS SELECT generate_series(1, 2000) id"
	for _, name := range []string{"grown", "vacuumed", "emptied", "dropped", "rewritten", "moved", "deleted", "cut TABLESPACE extra"} {
		p.sql(t, "CREATE TABLE "+name+rows)
	}
	p.sql(t, "CREATE UNLOGGED TABLE unlogged"+rows, "CREATE DATABASE other")
	paths := map[string]string{}
	for _, name := range []string{"cut", "vacuumed", "deleted"} {
		paths[name] = p.file(t, "replica", "'"+name+"'")
	}
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	promoted.SQL(t, "app", "SELECT pg_promote()")
	d := Diverged{DataDir: p.dataDir("primary"), Primary: p.copies[1], Fork: number("pg_last_wal_replay_lsn() - '0/0'")}
	d.Major = int(number("current_setting('server_version_num')::int / 10000"))
	former.SQL(t, "app", "INSERT INTO grown TABLE grown", "CREATE TABLE late"+rows, "CHECKPOINT")

	check := func(wantsWAL bool, want ...string) {
		t.Helper()
		shorter, err := d.FindShorter(t.Context())
		must.Succeed(t, err)
		hasReadWAL := false
		losses, err := d.Confirm(t.Context(), shorter, func() (pgdata.Truncations, error) {
			hasReadWAL = true
			return pgdata.FindTruncations(t.Context(), p.dataDir("replica"), d.Fork, number("pg_current_wal_flush_lsn() - '0/0'"))
		})
		must.Succeed(t, err)
		var got []string
		for _, f := range losses {
			got = append(got, f.Name)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) || hasReadWAL != wantsWAL {
			t.Errorf("got %v, want %v; the WAL was read: %v", losses, want, hasReadWAL)
		}
	}
	promoted.SQL(t, "app", "TRUNCATE emptied", "DROP TABLE dropped", "VACUUM FULL rewritten, pg_class",
		"ALTER TABLE moved SET TABLESPACE extra", "DROP DATABASE other")
	check(false)
	promoted.SQL(t, "app", "DELETE FROM vacuumed WHERE id > 1000", "VACUUM vacuumed", "CHECKPOINT")
	check(true)
	must.Succeed(t, os.Truncate(paths["cut"], pageSize))
	must.Succeed(t, os.Truncate(paths["vacuumed"], pageSize))
	must.Succeed(t, os.Remove(paths["deleted"]))
	check(true, "public.cut", "public.deleted", "public.vacuumed")
	promoted.SQL(t, "postgres", "ALTER DATABASE app ALLOW_CONNECTIONS false")
	shorter, err := d.FindShorter(t.Context())
	must.Succeed(t, err)
	if _, err := d.Confirm(t.Context(), shorter, func() (pgdata.Truncations, error) { return nil, nil }); err == nil {
		t.Error("the shorter files of a closed database have passed")
	}
	promoted.SQL(t, "postgres", "ALTER DATABASE app ALLOW_CONNECTIONS true")

	padding := number("pg_switch_wal() - '0/0'")
	for _, c := range []struct {
		timeline uint32
		lsn      uint64
		want     pgdata.Mismatch
	}{
		{1, d.Fork, pgdata.NoMismatch}, {1, d.Fork - 8, pgdata.Continues},
		{2, padding - 1, pgdata.EndedEarly}, {1, padding, pgdata.NoMismatch},
	} {
		if got := pgdata.FindMismatch(p.dataDir("replica"), c.timeline, c.lsn); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestDivergedComparesCopiedFiles(t *testing.T) {
	p := startPair(t, true)
	former, promoted := p.servers["primary"], p.servers["replica"]
	p.sql(t, "CREATE TABLE early ()", "CREATE DATABASE dropped")
	open, err := former.Connect(t.Context(), "app")
	must.Succeed(t, err)
	_, err = open.Exec(t.Context(), "BEGIN; CREATE TABLE public.across ()")
	must.Succeed(t, err)
	p.sql(t, "CREATE TABLE later ()")
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	promoted.SQL(t, "app", "SELECT pg_promote()", "DROP DATABASE dropped", "CREATE TABLE new ()", "CHECKPOINT")
	_, err = open.Exec(t.Context(), "COMMIT")
	must.Succeed(t, err)
	must.Succeed(t, open.Close(t.Context()))
	p.sql(t, "BEGIN", "CREATE TABLE prepared ()", "PREPARE TRANSACTION 'late'", "COMMIT PREPARED 'late'")
	p.sql(t, "BEGIN", "CREATE TABLE aborted ()", "ROLLBACK", "CHECKPOINT")
	fork, err := wal.ParseLSN(promoted.SQL(t, "app", "SELECT pg_last_wal_replay_lsn()"))
	must.Succeed(t, err)
	end, err := wal.ParseLSN(p.sql(t, "SELECT pg_current_wal_flush_lsn()"))
	must.Succeed(t, err)
	d := Diverged{DataDir: p.dataDir("primary"), Primary: p.copies[1], Fork: fork}

	first, err := pgdata.FindOldestEnded(t.Context(), d.DataDir, fork, end)
	must.Succeed(t, err)
	if want := p.sql(t, "SELECT xmin FROM pg_class WHERE relname = 'across'"); strconv.Itoa(int(first)) != want {
		t.Fatalf("the oldest transaction after the fork is %d, want %s", first, want)
	}
	check := func(want ...string) {
		t.Helper()
		commits, err := d.FindLostCommits(t.Context(), first)
		must.Succeed(t, err)
		maps, err := d.FindInvalidMaps(t.Context())
		must.Succeed(t, err)
		var got []string
		for _, f := range slices.Concat(commits, maps) {
			got = append(got, f.Node+" "+f.File)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	check()
	for _, file := range []string{"pg_xact/0000", "base/1/pg_filenode.map"} {
		must.Succeed(t, os.WriteFile(p.dataDir("replica")+"/"+file, make([]byte, pageSize), 0o600))
	}
	check("replica pg_xact/0000", "replica base/1/pg_filenode.map")
}

func TestTruncationExplainsLaterSegments(t *testing.T) {
	truncations := pgdata.Truncations{"5/9": pagesPerSegment + 7}
	for pages, want := range map[Range]bool{
		{File: "base/5/9", From: 7}: false, {File: "base/5/9.1", From: 6}: false, {File: "base/5/9.1", From: 7}: true,
		{File: "base/5/9.2"}: true, {File: "base/6/9.2"}: false,
	} {
		if got := decideExplained(Finding{Range: pages}, truncations); got != want {
			t.Errorf("%+v: got %v", pages, got)
		}
	}
}
