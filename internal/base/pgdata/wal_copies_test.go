//go:build integration || full

package pgdata_test

import (
	"os"
	"slices"
	"strconv"
	"testing"

	"pgha/internal/base/pgdata"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

func TestCopySearch(t *testing.T) {
	s := newPrimary(t, 1)
	strategy := " STRATEGY FILE_COPY"
	if pgserver.Installed().Major < 15 {
		strategy = ""
	}
	s.SQL(t, "postgres", "CREATE TABLE items AS SELECT generate_series(1, 1000) id", "ALTER SYSTEM SET wal_compression = on",
		"SELECT pg_reload_conf()", "CREATE DATABASE model TEMPLATE postgres", "CREATE DATABASE other TEMPLATE postgres")
	must.Succeed(t, s.Command(t.Context(), "mkdir", s.Dir+"/extra").Run())
	s.SQL(t, "postgres", "CREATE TABLESPACE extra LOCATION '"+s.Dir+"/extra'")
	now := func() uint64 { return s.position(t, "pg_current_wal_insert_lsn()") }
	expect := func(when string, search pgdata.CopySearch, hasCopy bool, wrong ...string) {
		t.Helper()
		s.commit(t, 0) // flushes the WAL
		must.Succeed(t, search.ReadAll(t.Context(), s.path("")))
		var names []string
		for _, oid := range search.Wrong {
			names = append(names, s.SQL(t, "postgres", "SELECT datname FROM pg_database WHERE oid = "+strconv.Itoa(int(oid))))
		}
		if search.HasCopy() != hasCopy || !slices.Equal(names, wrong) {
			t.Errorf("%s: got %+v with the names %v", when, search, names)
		}
	}
	start := s.commit(t, 0).lsn
	expect("without a copy", pgdata.CopiesSince(start), false)

	beforeCopy := now()
	s.SQL(t, "postgres", "CREATE DATABASE shop TEMPLATE model"+strategy)
	s.SQL(t, "other", "DELETE FROM items")
	s.SQL(t, "shop", "DELETE FROM items")
	expect("with an unchanged source", pgdata.CopiesSince(start), true)
	s.SQL(t, "model", "CHECKPOINT", "UPDATE items SET id = 0 WHERE id = 1")
	expect("with a changed source", pgdata.CopiesSince(start), true, "shop")
	expect("with consistent files", pgdata.CopySearch{Position: start, Consistent: beforeCopy}, false)

	start = s.commit(t, 0).lsn
	s.SQL(t, "postgres", "CREATE DATABASE heir TEMPLATE other"+strategy, "DROP DATABASE other", "ALTER DATABASE shop SET TABLESPACE extra")
	expect("with a dropped source and a move", pgdata.CopiesSince(start), true, "heir", "shop")

	s.commit(t, 2)
	s.SQL(t, "postgres", "CHECKPOINT")
	must.Succeed(t, os.Remove(s.segment(1, start+s.segmentSize)))
	search := pgdata.CopiesSince(start)
	if err := search.ReadAll(t.Context(), s.path("")); err == nil {
		t.Error("WAL with a gap has passed")
	}
}

func TestPendingReplay(t *testing.T) {
	primary := newPrimary(t, 1)
	standby := primary.baseBackup(t)
	pending := func(s server) pgdata.Replay {
		replay, err := pgdata.PendingReplay(s.path(""))
		must.Succeed(t, err)
		return replay
	}
	isComplete := func(s server) bool {
		search, err := pending(s).Search(t.Context(), s.path(""))
		must.Succeed(t, err)
		return search.IsComplete()
	}
	if got := pending(standby); got.Start == 0 || !isComplete(standby) {
		t.Errorf("a base backup: %+v", got)
	}
	withoutWAL := primary.baseBackup(t)
	must.Succeed(t, os.Remove(withoutWAL.segment(1, pending(withoutWAL).Start)))
	if isComplete(withoutWAL) {
		t.Error("a base backup without its WAL has passed")
	}
	must.Succeed(t, standby.start(t))
	standby.awaitReplay(t, primary.commit(t, 0))
	standby.crash()
	if got := pending(standby); got.Start == 0 || !isComplete(standby) {
		t.Errorf("a crashed standby: %+v", got)
	}
	primary.crash()
	if got := pending(primary); got != (pgdata.Replay{}) {
		t.Errorf("a crashed primary: %+v", got)
	}
}
