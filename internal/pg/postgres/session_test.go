//go:build integration || full

package postgres

import (
	"context"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/tests/kit/must"
)

func TestSessionsIgnoreApplicationDefaults(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	s.exec(t, "CREATE ROLE app")
	s.exec(t, "CREATE DATABASE app OWNER app")
	for _, setting := range []string{
		"statement_timeout = 1", "idle_session_timeout = 1", "role = app", "default_transaction_read_only = on", "temp_file_limit = 0",
		"synchronous_commit = off", "client_encoding = LATIN2", "datestyle = German", "standard_conforming_strings = off",
	} {
		s.exec(t, "ALTER DATABASE app SET "+setting)
	}
	cfg, err := SuperuserConfig(s.dir, testPort)
	must.Succeed(t, err)
	cfg.Database = "app"
	conn, err := pgx.ConnectConfig(t.Context(), cfg)
	must.Succeed(t, err)
	defer func() { _ = conn.Close(context.Background()) }()
	// Both use the application's values for one statement only.
	must.Succeed(t, pgsession.ExecInDialect(t.Context(), conn, "CREATE TABLE formatted AS SELECT date '2001-02-03'::text AS day"))
	_, err = ReadSettings(t.Context(), conn, []string{"synchronous_commit"})
	must.Succeed(t, err)
	for expression, want := range map[string]string{
		"current_user FROM pg_sleep(0.01)":      "postgres",
		"day FROM public.formatted":             "03.02.2001",
		"date '2001-02-03'::text":               "2001-02-03",
		`'\n'`:                                  `\n`,
		"current_setting('temp_file_limit')":    "-1",
		"current_setting('synchronous_commit')": "on",
		"current_setting('client_encoding')":    conn.PgConn().ParameterStatus("server_encoding"),
	} {
		var got string
		if err := conn.QueryRow(t.Context(), "SELECT "+expression).Scan(&got); err != nil || got != want {
			t.Errorf("%s is %q, %v; want %q", expression, got, err, want)
		}
	}

	t.Setenv("PGOPTIONS", pgsession.Options(0))
	s.run(t, "pg_amcheck", "--install-missing", "-h", s.dir, "-p", strconv.Itoa(testPort), "app")
	s.run(t, "vacuumdb", "--analyze-only", "-h", s.dir, "-p", strconv.Itoa(testPort), "app")
}

func TestStandbyAnswersWithSerializableDefault(t *testing.T) {
	s := newServer(t, "default_transaction_isolation = serializable")
	s.ctl(t, "start")
	standby := s.standby(t, "s2")
	standby.ctl(t, "start")
	watch(t, standby.config(t)).waitKind(t, Recovery)
}
