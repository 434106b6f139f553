//go:build full && extended

package datacheck

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// manySubtransactions commits two thirds of its subtransactions, and aborts the others.
const manySubtransactions = `DO $$ BEGIN FOR i IN 1..3000 LOOP
	BEGIN INSERT INTO public.entries VALUES (i); PERFORM 1 / (i % 3); EXCEPTION WHEN division_by_zero THEN END;
	END LOOP; END $$`

// transactionWorkload ends transactions in every way, and rewrites a pg_filenode.map.
var transactionWorkload = []string{
	manySubtransactions, "BEGIN", manySubtransactions, "ROLLBACK", "SET synchronous_commit = off", "SELECT txid_current()",
	"BEGIN", manySubtransactions, "PREPARE TRANSACTION 'brief'", "COMMIT PREPARED 'brief'", "RESET synchronous_commit",
	"DELETE FROM entries", "VACUUM entries", "VACUUM FULL pg_shdescription", "SELECT pg_sleep(0.2)",
}

func (p *pair) restart(t *testing.T, node, mode string) {
	p.servers[node].Run(t, "pg_ctl", "restart", "-t", "120", "-m", mode, "-l", p.servers[node].Dir+"/log")
}

// requireIntact runs all checks without a checkpoint first, as the schedule does.
func (p *pair) requireIntact(t *testing.T) {
	t.Helper()
	requireFindings(t, p.compareCommits(t))
	requireFindings(t, p.scan(t, true))
	short, err := FindTruncated(t.Context(), p.copies[0], 0, nil)
	must.Succeed(t, err)
	requireFindings(t, short.Findings)
}

func (p *pair) requireIntactUnderWrites(t *testing.T) {
	var stop atomic.Bool
	var sessions sync.WaitGroup
	defer sessions.Wait()
	defer stop.Store(true)
	for _, statements := range append(slices.Clone(workloads[:2]), transactionWorkload) {
		sessions.Go(func() {
			if err := p.runWorkload(t.Context(), statements, &stop); err != nil {
				t.Error(err)
			}
		})
	}
	for range 3 {
		p.requireIntact(t)
	}
}

func TestNoFalseAlarmAfterCrashes(t *testing.T) {
	p := startPair(t, true)
	p.sql(t, "CREATE TABLE public.entries (id int); CREATE INDEX ON public.entries (id)")
	p.requireIntactUnderWrites(t)
	for _, stop := range []struct{ node, mode string }{{"primary", "immediate"}, {"replica", "immediate"}, {"primary", "fast"}} {
		p.sql(t, "BEGIN", manySubtransactions, "PREPARE TRANSACTION 'long'")
		open, err := p.copies[0].Connect(t.Context(), "app")
		must.Succeed(t, err)
		_, err = open.Exec(t.Context(), "BEGIN;"+manySubtransactions)
		must.Succeed(t, err)
		p.sql(t, manySubtransactions)
		p.restart(t, stop.node, stop.mode)
		_ = open.Close(t.Context())
		p.requireIntact(t)
		p.sql(t, "COMMIT PREPARED 'long'", "CHECKPOINT") // only the primary has written this commit
		requireFindings(t, p.compareCommits(t))
		must.Succeed(t, Checkpoint(t.Context(), p.copies))
		requireFindings(t, p.compareCommits(t))
	}
	p.requireIntactUnderWrites(t)
}

// approachWraparound advances a stopped server's transaction IDs, in steps that PostgreSQL accepts.
func approachWraparound(t *testing.T, s *pgserver.Server) {
	for _, next := range []uint32{0, 1_500_000_000, 3_000_000_000, 1<<32 - 2000} {
		if next != 0 {
			s.Run(t, "pg_resetwal", "-x", fmt.Sprint(next), "-u", fmt.Sprint(next), s.Dir+"/data")
			must.Succeed(t, s.Command(t.Context(), "truncate", "-s", "256K", s.Dir+"/data/"+statusFileName(next)).Run())
		}
		freeze := `for d in template0 template1 postgres; do echo 'VACUUM FREEZE' | "$0"/postgres --single -F $d || exit; done`
		must.Succeed(t, s.Command(t.Context(), "sh", "-c", freeze, s.BinDir).Run())
	}
}

func TestCommitsAcrossWraparound(t *testing.T) {
	p := startPair(t, true, func(s *pgserver.Server) { approachWraparound(t, s) })
	p.sql(t, "ALTER DATABASE template0 ALLOW_CONNECTIONS true", "CREATE TABLE public.entries (id int)", manySubtransactions)
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	requireFindings(t, p.compareCommits(t))
	for file, want := range map[string]string{"0FFF": "replica    lost_commits@31", "0000": "replica    lost_commits@0"} {
		whileDamaged(t, p.dataDir("replica")+"/pg_xact/"+file, truncateTo(0), func() { requireFindings(t, p.compareCommits(t), want) })
	}
	p.servers["replica"].SQL(t, "app", "SELECT pg_wal_replay_pause()")
	p.servers["primary"].Run(t, "vacuumdb", "--all", "--freeze")
	if _, err := os.Stat(p.dataDir("primary") + "/pg_xact/0FFF"); err == nil {
		t.Fatal("VACUUM has not deleted the old file")
	}
	requireFindings(t, p.compareCommits(t))
}
