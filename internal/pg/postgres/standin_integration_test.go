//go:build integration || full

package postgres

import (
	"context"
	"syscall"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// The stand-in stays connected throughout, like that of a daemon which has missed each change of the setting.
func TestStandInReleasesOnlyWhileNamed(t *testing.T) {
	s := newServer(t, "synchronous_standby_names = 's2'", "synchronous_commit = local")
	s.ctl(t, "start")
	w := watch(t, s.config(t))
	ended := make(chan error)
	go func() { ended <- w.StandIn(t.Context(), "postgres") }()
	t.Cleanup(func() { t.Log(<-ended) })
	observer, _ := s.session(t)
	awaitPID := func(source string) (pid int) {
		wait.ForSuccess(t, source, func(ctx context.Context) error { return observer.QueryRow(ctx, "SELECT pid FROM "+source).Scan(&pid) })
		return pid
	}
	setNames := func(names string) {
		s.exec(t, "ALTER SYSTEM SET synchronous_standby_names = '"+names+"'")
		s.exec(t, "SELECT pg_reload_conf()")
	}
	s.signal(t, syscall.SIGSTOP, awaitPID("pg_stat_activity WHERE wait_event = 'CheckpointerMain'"))

	client, _ := s.session(t)
	for _, level := range []string{"on", "remote_apply"} {
		awaitPID("pg_stat_replication WHERE state = 'streaming' AND sync_priority = 0")
		done := make(chan error, 1)
		go func() {
			_, err := client.Exec(t.Context(), "SET synchronous_commit = "+level+"; CREATE TABLE waits_"+level+" ()")
			done <- err
		}()
		awaitPID("pg_stat_activity WHERE wait_event = 'SyncRep'")
		awaitPID("pg_stat_replication WHERE flush_lsn = pg_current_wal_flush_lsn()")
		awaitPID("pg_stat_activity WHERE wait_event = 'SyncRep'")

		setNames(StandInSetting)
		wait.Until(t, "the commit", func() bool { return len(done) > 0 })
		must.Succeed(t, <-done)
		p := w.waitUntil(t, "the stand-in's name", func(p Probe) bool { return p.NamesStandIn })
		if p.StandbyNames != "" || len(p.Replicas) > 0 || len(p.SyncStandbys) > 0 {
			t.Errorf("the stand-in counts as a copy: %+v", p)
		}
		setNames("s2")
	}
}
