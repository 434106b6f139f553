//go:build integration || full

package bundle

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pgha/internal/host/logs"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

func TestServerLogHasNoLiteral(t *testing.T) {
	s := pgserver.Start(t, "logging_collector=on", "log_timezone=UTC", "log_line_prefix='%m [%p] %q%r %u@%d/%a '", "wal_level=logical")
	var safe string
	awaitLogged := func(text string) {
		wait.Until(t, text+" in the log", func() bool {
			raw := ""
			safe = ""
			files := logs.Files{Postgres: filepath.Join(s.Dir, "data", "log")}
			query := logs.Query{Component: logs.Postgres, Level: slog.LevelDebug, Lines: logs.MaxLines}
			must.Succeed(t, logs.Aggregate(t.Context(), []logs.Source{{Read: files.Stream}}, query, func(r logs.Record) {
				raw += r.Text() + "\n"
				safe += redactClientData(r).Text() + "\n"
			}, func(string, error) {}))
			return strings.Contains(raw, text)
		})
	}
	s.SQL(t, "postgres", "CREATE TABLE t AS SELECT 'secret row' AS a", "CREATE PUBLICATION p FOR TABLE t", "CREATE DATABASE copy",
		"SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
	s.SQL(t, "copy", "CREATE TABLE t (a text CHECK (a = ''))",
		"CREATE SUBSCRIPTION s CONNECTION 'dbname=postgres host="+s.Dir+"' PUBLICATION p WITH (create_slot = false)")
	awaitLogged("Failing row contains (secret row)")

	conn, err := s.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	for _, sql := range []string{
		`SELECT set_config(name, 'on', true) FROM pg_settings WHERE name IN ('force_parallel_mode', 'debug_parallel_query');
		 SELECT a::int, 'secret parallel' FROM public.t`,
		"DO $$BEGIN RAISE 'secret text' USING DETAIL = 'secret', HINT = 'secret'; END$$",
		"SELECT 'O'secret secret', 'secret'",
		"ALTER ROLE postgres PASSWORD 'secret' NONSENSE",
		"LOAD 'auto_explain'; SET auto_explain.log_min_duration = 0; SELECT FROM public.t WHERE a = 'secret plan'",
		"SELECT 'secret crash'",
	} {
		_, _ = conn.Exec(t.Context(), sql) // most must fail
	}
	must.Succeed(t, syscall.Kill(int(conn.PgConn().PID()), syscall.SIGKILL))
	awaitLogged("redo done")
	if strings.Contains(safe, "secret") {
		t.Errorf("a literal is left:\n%s", safe)
	}
	for _, want := range []string{
		`violates check constraint "t_a_check"`, `context="parallel worker"`, "at RAISE", "syntax error", "PASSWORD ? NONSENSE", "ms  plan:",
		fmt.Sprintf("(PID %d) was terminated by signal 9", conn.PgConn().PID()), "Failed process was running: SELECT ?",
	} {
		if !strings.Contains(safe, want) {
			t.Errorf("%q is missing:\n%s", want, safe)
		}
	}
}
