//go:build integration || full

package extension

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/pg/sqladmin"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/traps"
)

// server has the database app with the traps, its owner app, and the read-only user reader.
type server struct{ *pgserver.Server }

func mustRefuse(t *testing.T, err error, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want an error with %q", err, want)
		}
	}
}

func startServer(t *testing.T) server {
	t.Helper()
	s := server{pgserver.Start(t, "shared_preload_libraries=pg_cron", "cron.database_name=app", "cron.use_background_workers=on")}
	s.SQL(t, "postgres", "CREATE ROLE app LOGIN", "CREATE DATABASE app OWNER app")
	s.SQL(t, "app", traps.Objects)
	verifier, err := sqladmin.Verifier("a password of a test")
	must.Succeed(t, err)
	reader := sqladmin.NewUser{Name: "reader", Verifier: verifier, Database: "app", ReadOnly: true}
	must.Succeed(t, sqladmin.CreateUser(t.Context(), s.Connect, reader))
	t.Cleanup(func() {
		if sprung := s.SQL(t, "app", traps.Sprung); sprung != "" {
			t.Errorf("functions of an ordinary owner have run with superuser rights: %s", sprung)
		}
	})
	return s
}

func (s server) session(t *testing.T, sql string) *pgx.Conn {
	t.Helper()
	conn, err := s.Connect(t.Context(), "app")
	must.Succeed(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	_, err = conn.Exec(t.Context(), sql)
	must.Succeed(t, err)
	return conn
}

func (s server) add(t *testing.T, name, schema string) error {
	conn, err := s.Connect(t.Context(), "app")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(t.Context()) }()
	return createAndGrant(t.Context(), conn, api.ExtensionRequest{Name: name, Schema: schema}, "app")
}

func (s server) drop(t *testing.T, name string) error {
	t.Helper()
	return dropExtension(t.Context(), s.session(t, "SELECT"), api.ExtensionRequest{Name: name})
}

func (s server) asOwner(t *testing.T, commands ...string) string {
	t.Helper()
	return s.SQL(t, "dbname=app user=app", commands...)
}

func (s server) requireDumps(t *testing.T) {
	t.Helper()
	for _, user := range []string{"app", "reader"} {
		s.Run(t, "pg_dump", "-U", user, "-N", "traps", "app")
	}
}

func TestExtensionsBesideUsers(t *testing.T) {
	s := startServer(t)
	t.Run("code in public", s.testCodeInPublic)
	t.Run("uncommitted code", s.testUncommittedCode)
	t.Run("new code waits", s.testNewCodeWaits)
	t.Run("pg_cron", s.testCron)
	t.Run("update", s.testUpdate)
	t.Run("dropped public", s.testDroppedPublic)
}

func (s server) testCodeInPublic(t *testing.T) {
	s.asOwner(t, "CREATE FUNCTION same(int, int) RETURNS bool RETURN true", "CREATE DOMAIN amount AS int",
		"CREATE OPERATOR === (LEFTARG = int, RIGHTARG = int, FUNCTION = same)",
		"CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'")
	mustRefuse(t, s.add(t, "earthdistance", ""), "public.same", "public.===", "public.amount", "--schema extensions")
	must.Succeed(t, s.add(t, "earthdistance", "extensions"))
	s.asOwner(t, "CREATE TABLE places (place extensions.earth)", "DROP FUNCTION same CASCADE", "DROP DOMAIN amount")
	s.SQL(t, "dbname=app user=reader", "SELECT extensions.earth()")
	must.Succeed(t, s.add(t, "pgstattuple", ""))

	s.session(t, "BEGIN; TABLE public.places") // a trial drop would wait for this transaction
	mustRefuse(t, s.drop(t, "earthdistance"), "column place of table public.places")
	mustRefuse(t, s.drop(t, "cube"), "extension earthdistance")
	must.Succeed(t, s.drop(t, "pgstattuple"))
	mustRefuse(t, s.drop(t, "pgstattuple"), "has no extension")
}

func (s server) testUncommittedCode(t *testing.T) {
	owner := s.session(t, "SET ROLE app; BEGIN; CREATE FUNCTION public.late() RETURNS int RETURN 1")
	result := make(chan error, 1)
	go func() { result <- s.add(t, "pgstattuple", "") }()
	must.Succeed(t, poll.Retry(t.Context(), 10*time.Millisecond, time.Minute, func() error {
		return owner.QueryRow(t.Context(), "SELECT FROM pg_locks WHERE relation = 'pg_operator'::regclass AND mode = 'ShareLock'").Scan()
	}))
	_, err := owner.Exec(t.Context(), "COMMIT")
	must.Succeed(t, err)
	mustRefuse(t, <-result, "public.late()")
	s.asOwner(t, "DROP FUNCTION late")
}

func (s server) testNewCodeWaits(t *testing.T) {
	must.Succeed(t, holdBackNewCode(t.Context(), s.session(t, "BEGIN")))
	owner := s.session(t, "SET ROLE app; CREATE TABLE public.orders (id serial PRIMARY KEY); INSERT INTO public.orders DEFAULT VALUES")
	_, err := owner.Exec(t.Context(), "SET lock_timeout = 10; CREATE FUNCTION public.late() RETURNS int RETURN 1")
	mustRefuse(t, err, "lock timeout")
}

func (s server) testCron(t *testing.T) {
	must.Succeed(t, s.add(t, "pg_cron", ""))
	s.asOwner(t, "CREATE FUNCTION equal(int8, int8) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN RAISE 'runs as %', current_user; END $$",
		"CREATE OPERATOR = (LEFTARG = int8, RIGHTARG = int8, FUNCTION = equal)", "SET search_path = public, pg_catalog",
		"SELECT cron.alter_job(cron.schedule('0 3 * * *', 'SELECT'), active => false)")
	if got := s.asOwner(t, "SELECT active FROM cron.job"); got != "f" {
		t.Errorf("the altered job has active = %q", got)
	}
	if strings.Contains(s.Run(t, "pg_dump", "--schema-only", "app"), "alter_job") {
		t.Error("a dump has the grant on alter_job, which is unsafe without the function's search path")
	}
	s.requireDumps(t)
	s.SQL(t, "app", "ALTER TABLE cron.job ENABLE ROW LEVEL SECURITY") // as after the restore of a dump
	must.Succeed(t, s.add(t, "pg_cron", ""))
	s.requireDumps(t)
	must.Succeed(t, s.drop(t, "pg_cron"))
}

func (s server) testDroppedPublic(t *testing.T) {
	s.SQL(t, "app", "DROP SCHEMA public CASCADE")
	must.Succeed(t, s.add(t, "fuzzystrmatch", ""))
	for _, user := range []string{"app", "reader"} {
		s.SQL(t, "dbname=app user="+user, "SELECT public.soundex('a')")
	}
}
