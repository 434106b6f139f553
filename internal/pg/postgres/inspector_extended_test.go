//go:build full && extended

package postgres

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

// TestInspectionCostIsBounded counts the sessions and statements of a minute in the log of a server with 200 databases and 20,000 tables.
func TestInspectionCostIsBounded(t *testing.T) {
	const databases, passesPerMinute = 200, 3
	s := newServer(t, "autovacuum = off", "logging_collector = off", "log_connections = on", "log_min_duration_statement = 0",
		"log_line_prefix = '%a: '", "lc_messages = 'C'")
	s.ctl(t, "start")
	s.execIn(t, "template1", "DO $$BEGIN FOR n IN 1..100 LOOP EXECUTE format('CREATE TABLE public.t%s (a int)', n); END LOOP; END$$")
	for n := range databases {
		s.exec(t, fmt.Sprintf("CREATE DATABASE d%d STRATEGY file_copy", n))
	}
	i := newTestInspector(t, s)
	login := regexp.MustCompile(`connection authorized: .*application_name=pgha`)
	statement := regexp.MustCompile(`(?m)^pgha.*duration: \S+ ms  (execute|statement)`)
	checkMinute := func(desc string, maxSessions int) {
		log := filepath.Join(s.dir, "start.log")
		must.Succeed(t, os.Truncate(log, 0))
		start := time.Now()
		for range passesPerMinute {
			_, err := i.pass(t.Context())
			must.Succeed(t, err)
		}
		text, err := os.ReadFile(log)
		must.Succeed(t, err)
		sessions, statements := len(login.FindAll(text, -1)), len(statement.FindAll(text, -1))
		t.Logf("%s: %d sessions, %d statements, %v", desc, sessions, statements, time.Since(start))
		if sessions > maxSessions || statements == 0 || statements > 200+10*maxSessions {
			t.Errorf("%s: want at most %d sessions and their statements", desc, maxSessions)
		}
	}
	checkMinute("start", 360+passesPerMinute)
	i.awaitQuiet(t)
	checkMinute("idle", 0)
	s.execIn(t, "d7", "INSERT INTO public.t1 VALUES (1)")
	checkMinute("one database changed", 2*passesPerMinute)
	i.clock = i.clock.Add(time.Hour)
	checkMinute("idle for an hour", 2*passesPerMinute)
	for n := range databases {
		s.execIn(t, fmt.Sprint("d", n), "CREATE UNLOGGED TABLE public.u ()")
	}
	checkMinute("all databases changed", 60+passesPerMinute)

	conn, err := s.local().Open(t.Context(), "d99", nil)
	must.Succeed(t, err)
	defer forceClose(conn)
	_, err = conn.Exec(t.Context(), "BEGIN; LOCK public.t1, public.u")
	must.Succeed(t, err)
	i.await(t, "every change, also of a locked table", func(r DependencyReport) bool { return r.Unlogged.Count == databases })
}
