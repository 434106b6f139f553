//go:build integration || full

package pgsession_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/tests/kit/pgserver"
)

// Before PostgreSQL 17 there are no login triggers, and the same sessions must do without the parameter that skips them.
func TestSessionsSkipOnlyLoginTriggers(t *testing.T) {
	s, ctx := pgserver.Start(t), t.Context()
	major := pgsession.LocalMajor(s.Dir, 5432)
	if want := s.SQL(t, "postgres", "SELECT current_setting('server_version_num')::int / 10000"); strconv.Itoa(major) != want {
		t.Fatalf("the socket belongs to PostgreSQL %d, want %s", major, want)
	}
	s.SQL(t, "postgres", `CREATE ROLE monitor LOGIN; CREATE ROLE app LOGIN;
		CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'refused by a trigger'; END$$;
		CREATE EVENT TRIGGER no_ddl ON ddl_command_start EXECUTE FUNCTION refuse()`)
	if major >= 17 {
		s.SQL(t, "postgres", "CREATE EVENT TRIGGER no_login ON login EXECUTE FUNCTION refuse(); ALTER EVENT TRIGGER no_login ENABLE ALWAYS")
	}
	opened := func(conn *pgx.Conn, err error) *pgx.Conn {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(ctx) })
		return conn
	}
	as := func(user string) (*pgx.Conn, error) {
		c, err := pgx.ParseConfig("port=5432 dbname=postgres host=" + s.Dir + " user=" + user)
		if err != nil {
			return nil, err
		}
		return pgx.ConnectConfig(ctx, pgsession.Apply(c))
	}
	peer, err := pgx.ParseConfig("host=peer.invalid port=5432 user=postgres dbname=postgres sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	pgsession.Apply(peer) // like a remote server, this one has no socket that tells its version
	peer.Host = s.Dir
	own := opened(s.Connect(ctx, "postgres"))
	for i, conn := range []*pgx.Conn{own, opened(as("postgres")), opened(pgsession.ConnectPeer(ctx, "PostgreSQL", peer, 18))} {
		if _, err := conn.Exec(ctx, "CREATE TABLE public.t ()"); err == nil || !strings.Contains(err.Error(), "refused by a trigger") {
			t.Errorf("session %d fires no DDL trigger: %v", i, err)
		}
	}
	var hidden bool
	const hiddenSQL = "SELECT count(*) > 0 FROM " + pgsession.Configured + " WHERE name = 'event_triggers' AND setting = 'off'"
	err = own.QueryRow(ctx, hiddenSQL).Scan(&hidden)
	if err != nil || hidden {
		t.Errorf("the session hides the configured value of event_triggers: %t, %v", hidden, err)
	}
	if err := pgsession.ExemptFromLoginTriggers(ctx, own, "monitor", "absent"); err != nil {
		t.Fatal(err)
	}
	opened(as("monitor"))
	if _, err := as("app"); (err != nil) != (major >= 17) {
		t.Errorf("the application's login on PostgreSQL %d: %v", major, err)
	}
	s.Env = []string{"PGOPTIONS=" + pgsession.SuperuserOptions(major)}
	s.Run(t, "pg_dump", "postgres")
}
