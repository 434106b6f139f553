//go:build integration || full

package postgres

import (
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestReadHealthNamesBlockers(t *testing.T) {
	primary := newServer(t, "max_standby_streaming_delay = -1", "autovacuum = off")
	primary.ctl(t, "start")
	primary.exec(t, "CREATE TABLE t AS SELECT generate_series(1, 100) AS i")
	standby := primary.standby(t, "n2")
	standby.ctl(t, "start")
	conn, _ := standby.session(t)
	await := func(desc string, want func(Health) bool) {
		t.Helper()
		wait.Until(t, desc, func() bool {
			h, err := ReadHealth(t.Context(), conn)
			must.Succeed(t, err)
			return want(h)
		})
	}
	for _, statements := range [][]string{{"DELETE FROM t", "VACUUM (TRUNCATE false) t"}, {"ALTER TABLE t ADD j int"}} {
		reader, pid := standby.session(t)
		_, err := reader.Exec(t.Context(), "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t")
		must.Succeed(t, err)
		for _, sql := range statements {
			primary.exec(t, sql)
		}
		await("the blocker of "+statements[0], func(h Health) bool { return h.Blocker.PID == pid })
		must.Succeed(t, reader.Close(t.Context()))
		await("the end of the conflict", func(h Health) bool { return !h.ReplayConflict })
	}
	standby.exec(t, "SELECT pg_wal_replay_pause()")
	await("paused replay", func(h Health) bool { return h.ReplayPaused })

	primary.set(t, "synchronous_standby_names = 'absent'")
	primary.ctl(t, "restart")
	conn, _ = primary.session(t)
	writer, _ := primary.session(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for { // commits wait only after the checkpointer has read the setting
			if _, err := writer.Exec(t.Context(), "INSERT INTO t VALUES (1)"); err != nil {
				return
			}
		}
	}()
	await("a waiting commit", func(h Health) bool { return h.WaitingCommit != "" })
	primary.exec(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
	<-done
}
