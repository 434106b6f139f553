//go:build integration || full

package install

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/manual"
	"pgha/tests/kit/pgserver"
)

func TestPreviewAdoption(t *testing.T) {
	s := pgserver.New(t)
	s.WriteConfig(t, "pg_hba.conf", "local postgres all scram-sha-256\nlocal all all trust\n"+
		"host payroll clerk 192.0.2.0/24 md5\nhost all all samenet trust\n")
	s.WriteConfig(t, "postgresql.auto.conf", "synchronous_commit = off\n")
	s.Start(t)
	s.SQL(t, "template1", "ALTER ROLE postgres PASSWORD 'old'", "CREATE ROLE clerk LOGIN",
		"CREATE ROLE barman LOGIN REPLICATION PASSWORD 'x'", "CREATE ROLE replicator LOGIN REPLICATION PASSWORD 'x'")
	session, err := s.Connect(t.Context(), "template1")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = session.Close(t.Context()) }()
	for password, wants := range map[string][]string{
		"":      {"incomplete", "PGPASSWORD"},
		"wrong": {"incomplete", "password authentication failed"},
		"old": {
			`stops working: user "postgres", database "template1"`, "NAME): clerk\n", "are removed: replicator\n", "'): barman\n",
			"clients+=192.0.2.0/24", "--clients: samenet", "'host payroll clerk 192.0.2.0 255.255.255.0 md5'",
			"not taken over: synchronous_commit=off", "random_page_cost=1.1", "work_mem",
		},
	} {
		t.Setenv("PGPASSWORD", password)
		notes, err := PreviewAdoption(t.Context(), s.BinDir, filepath.Join(s.Dir, "data"), testDestination())
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range append(wants, "postgres can no longer log in", "need TLS") {
			if text := strings.Join(notes, "\n"); !strings.Contains(text, want) {
				t.Errorf("password %q: the notes lack %q:\n%s", password, want, text)
			}
		}
	}
	if err := session.Ping(t.Context()); err != nil {
		t.Errorf("the open session: %v", err)
	}
}

// The manual's script moves every kind of object that an ordinary role may own. pg_dump is the judge of what remains.
func TestChangeOwnerScript(t *testing.T) {
	s := pgserver.Start(t)
	objects, err := os.ReadFile("testdata/owned_objects.sql")
	if err != nil {
		t.Fatal(err)
	}
	s.SQL(t, "postgres", `CREATE ROLE "New App" LOGIN`, "CREATE ROLE reader", "CREATE DATABASE shop", "CREATE TABLE people ()")
	s.SQL(t, "shop", string(objects))
	script := filepath.Join(s.Dir, "change-owner.sql")
	if err := os.WriteFile(script, []byte(manual.Block(t, "change-owner.md", `\gexec`)), 0o644); err != nil {
		t.Fatal(err)
	}
	var left string
	for _, database := range []string{"postgres", "shop", "shop"} { // it can be repeated
		left = s.Run(t, "psql", "-XAtq", "-d", database, "-v", "owner=New App", "-f", script)
	}
	const wantLeft = `event trigger|stays_trigger
extension|tsm_system_rows
foreign-data wrapper|stays_wrapper
function|public.stays_hook()
function|public.stays_internal(integer)
publication|stays_all
subscription|stays_subscription
user mapping|postgres on server remote`
	if left != wantLeft {
		t.Errorf("the script lists:\n%s\nwant:\n%s", left, wantLeft)
	}
	for line := range strings.Lines(s.Run(t, "pg_dump", "--create", "shop")) {
		if strings.Contains(line, " OWNER TO ") && strings.Contains(line, `OWNER TO "New App"`) == strings.Contains(line, "stays_") {
			t.Errorf("wrong owner: %s", line)
		}
	}
	const login = `SET SESSION AUTHORIZATION "New App"`
	s.SQL(t, "postgres", login, "DROP TABLE people", "CREATE TABLE later ()", "CREATE SCHEMA more")
	got := s.SQL(t, "shop", login, `INSERT INTO "Odd Schema"."Order" DEFAULT VALUES`, "REFRESH MATERIALIZED VIEW totals",
		"ALTER TYPE mood ADD VALUE 'new'", "CREATE TABLE later ()", "CREATE FUNCTION later() RETURNS int RETURN 1",
		`SELECT count_orders(), has_table_privilege('reader', 'orders', 'SELECT'), has_table_privilege('reader', 'later', 'SELECT'),
			has_function_privilege('reader', 'later()', 'EXECUTE'),
			(SELECT proowner::regrole FROM pg_proc WHERE proname = 'system_rows'),
			(SELECT datdba::regrole FROM pg_database WHERE datname = 'postgres')`)
	if want := "1|t|t|f|postgres|postgres"; got != want {
		t.Errorf("the new owner sees %s, want %s", got, want)
	}
	s.SQL(t, "shop", `REASSIGN OWNED BY "New App" TO postgres`)
	if strings.Contains(s.Run(t, "pg_dump", "--create", "shop"), `OWNER TO "New App"`) {
		t.Error("the rollback has left objects with the new owner")
	}
}
