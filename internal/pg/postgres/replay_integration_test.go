//go:build integration || full

package postgres

import (
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestTerminateReplayBlockerSparesOtherSessions(t *testing.T) {
	primary := newServer(t, "max_standby_streaming_delay = -1", "autovacuum = off")
	primary.ctl(t, "start")
	primary.exec(t, "CREATE TABLE t AS SELECT generate_series(1, 100) AS i")
	standby := primary.standby(t, "n2")
	standby.ctl(t, "start")
	conn, _ := standby.session(t)
	await := func(desc string, want func(Replay) bool) {
		t.Helper()
		wait.Until(t, desc, func() bool {
			r, err := ReadReplay(t.Context(), conn)
			must.Succeed(t, err)
			return want(r)
		})
	}
	bystander, _ := standby.session(t)
	for _, statements := range [][]string{{"DELETE FROM t", "VACUUM (TRUNCATE false) t"}, {"ALTER TABLE t ADD j int"}} {
		reader, pid := standby.session(t)
		_, err := reader.Exec(t.Context(), "BEGIN ISOLATION LEVEL REPEATABLE READ; SET application_name = report; SELECT FROM t")
		must.Succeed(t, err)
		if s, err := TerminateReplayBlocker(t.Context(), conn); err != nil || s.PID != 0 {
			t.Fatalf("without a conflict: terminated %+v, error %v", s, err)
		}
		for _, sql := range statements {
			primary.exec(t, sql)
		}
		await("the conflict", func(r Replay) bool { return r.Blocked && r.Backlog() > 0 && r.DelayConfigured })
		wait.Until(t, "the blocker of "+statements[0], func() bool {
			s, err := TerminateReplayBlocker(t.Context(), conn)
			must.Succeed(t, err)
			return s.PID == pid
		})
		await("replay", func(r Replay) bool { return !r.Blocked && r.Backlog() == 0 })
	}
	must.Succeed(t, bystander.Ping(t.Context()))
	standby.exec(t, "SELECT pg_wal_replay_pause()")
	await("paused replay", func(r Replay) bool { return r.Paused })
}
