//go:build integration || full

package sqladmin

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"
)

// checkRefusal checks that err is a Refusal that contains want.
func checkRefusal(t *testing.T, label string, err error, want string) {
	t.Helper()
	var r *Refusal
	if !errors.As(err, &r) || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: error is %v, want a refusal that says %q", label, err, want)
	}
}

func mustVerifier(t *testing.T, password string) string {
	t.Helper()
	v, err := Verifier(password)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

const password = "a password of a test"

func TestDatabasesAndUsers(t *testing.T) {
	s := newServer(t)
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	denied := func(label string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), "permission denied") && !strings.Contains(err.Error(), "read-only transaction") {
			t.Errorf("%s: error is %v, want that it is denied", label, err)
		}
	}
	user := func(u NewUser) NewUser { u.Verifier = mustVerifier(t, password); return u }

	// Simulate a host upgrade that changed the collation version.
	s.mustExecAs(t, "postgres", "", "template1", "CREATE TABLE everywhere ()")
	if err := CreateDatabase(ctx, s.dial, NewDatabase{Name: "as_usual"}); err != nil {
		t.Fatal(err)
	}
	s.mustExecAs(t, "postgres", "", "as_usual", "TABLE everywhere")
	s.mustExecAs(t, "postgres", "", "template1", "DROP TABLE everywhere")
	s.mustExecAs(t, "postgres", "", "postgres", "DROP DATABASE as_usual")
	s.mustExecAs(t, "postgres", "", "postgres", "UPDATE pg_database SET datcollversion = '1' WHERE datname = 'template1'")
	checkRefusal(t, "an owner who is not there", CreateDatabase(ctx, s.dial, NewDatabase{Name: "shop", Owner: "shop"}), `no user "shop"`)
	must(CreateUser(ctx, s.dial, user(NewUser{Name: "shop"})))
	checkRefusal(t, "a name that is taken", CreateUser(ctx, s.dial, user(NewUser{Name: "shop"})), "already")
	must(CreateDatabase(ctx, s.dial, NewDatabase{Name: "shop", Owner: "shop"}))
	checkRefusal(t, "a database that is there", CreateDatabase(ctx, s.dial, NewDatabase{Name: "shop", Owner: "shop"}), "already")
	checkRefusal(t, "a database that is not there", CreateUser(ctx, s.dial, user(NewUser{Name: "clerk", Database: "nothing"})),
		`no database "nothing"`)
	checkRefusal(t, "a reader of nothing", CreateUser(ctx, s.dial, user(NewUser{Name: "clerk", ReadOnly: true})), "--db")
	checkRefusal(t, "a password in the clear", CreateUser(ctx, s.dial, NewUser{Name: "clerk", Verifier: password}), "verifier")

	s.mustExecAs(t, "shop", password, "shop", "CREATE TABLE goods (id serial PRIMARY KEY); INSERT INTO goods DEFAULT VALUES; CREATE SCHEMA back; CREATE TABLE back.office (n int)")
	must(CreateUser(ctx, s.dial, user(NewUser{Name: "clerk", Database: "shop"})))
	must(CreateUser(ctx, s.dial, user(NewUser{Name: "reader-1", Database: "shop", ReadOnly: true})))
	s.mustExecAs(t, "shop", password, "shop", "CREATE TABLE later (n int)")
	s.mustExecAs(t, "clerk", password, "shop", "INSERT INTO goods DEFAULT VALUES; INSERT INTO later VALUES (1); DELETE FROM back.office; CREATE TABLE own (n int)")
	s.mustExecAs(t, "reader-1", password, "shop", "SELECT * FROM goods; SELECT * FROM later; SELECT * FROM back.office")
	denied("a reader writes", s.execAs(t, "reader-1", password, "shop", "INSERT INTO later VALUES (2)"))
	denied("a reader writes all the same", s.execAs(t, "reader-1", password, "shop", "BEGIN READ WRITE; INSERT INTO later VALUES (2)"))
	must(CreateUser(ctx, s.dial, user(NewUser{Name: "stranger"})))
	denied("a stranger connects", s.execAs(t, "stranger", password, "shop", "SELECT"))

	t.Run("a creation that was interrupted", func(t *testing.T) {
		s.mustExecAs(t, "postgres", "", "postgres", "CREATE DATABASE half OWNER shop TEMPLATE template0 ALLOW_CONNECTIONS false")
		checkRefusal(t, "by another owner", CreateDatabase(ctx, s.dial, NewDatabase{Name: "half", Owner: "clerk"}), "owned by shop")
		checkRefusal(t, "a user for it", CreateUser(ctx, s.dial, user(NewUser{Name: "early", Database: "half"})), "again")
		must(CreateDatabase(ctx, s.dial, NewDatabase{Name: "half", Owner: "shop"}))
		s.mustExecAs(t, "shop", password, "half", "CREATE TABLE t (n int)")
		denied("a stranger connects", s.execAs(t, "stranger", password, "half", "SELECT"))
	})

	t.Run("a new password", func(t *testing.T) {
		must(SetPassword(ctx, s.dial, "clerk", mustVerifier(t, "another password")))
		if err := s.execAs(t, "clerk", password, "shop", "SELECT"); err == nil {
			t.Error("the old password still lets in")
		}
		s.mustExecAs(t, "clerk", "another password", "shop", "SELECT")
		checkRefusal(t, "nobody", SetPassword(ctx, s.dial, "nobody", mustVerifier(t, password)), "no user")
		checkRefusal(t, "pgha's own", SetPassword(ctx, s.dial, "replicator", mustVerifier(t, password)), "reserved")
	})

	t.Run("lists", func(t *testing.T) {
		databases, err := Databases(ctx, s.dial)
		must(err)
		for i := range databases {
			if databases[i].Bytes == 0 {
				t.Errorf("%s has no size", databases[i].Name)
			}
			databases[i].Bytes, databases[i].Connections = 0, 0
		}
		if d := cmp.Diff([]Database{{Name: "half", Owner: "shop"}, {Name: "postgres", Owner: "postgres", Public: true},
			{Name: "shop", Owner: "shop"}}, databases); d != "" {
			t.Errorf("databases (-want +got):\n%s", d)
		}
		users, err := Users(ctx, s.dial)
		must(err)
		for i := range users {
			users[i].Connections = 0 // recent sessions may still be closing
		}
		want := []User{
			{Name: "clerk", Password: true, Databases: []string{"shop"}},
			{Name: "postgres", Superuser: true, Databases: []string{"postgres"}, Own: true},
			{Name: "reader-1", Password: true, ReadOnly: true, Databases: []string{"shop"}},
			{Name: "shop", Password: true, Databases: []string{"half", "shop"}},
			{Name: "stranger", Password: true, Databases: []string{}},
		}
		if d := cmp.Diff(want, users); d != "" {
			t.Errorf("users (-want +got):\n%s", d)
		}
	})

	t.Run("drop", func(t *testing.T) {
		err := DropUser(ctx, s.dial, "clerk")
		checkRefusal(t, "an owner of a table", err, `owns table own (in shop): first reassign these objects to another user (pgha psql -d shop -c 'REASSIGN OWNED BY "clerk" TO OTHER_USER')`)
		s.mustExecAs(t, "clerk", "another password", "shop", "SELECT") // nothing has changed
		checkRefusal(t, "an owner of databases", DropUser(ctx, s.dial, "shop"), "database half (in postgres)")
		checkRefusal(t, "a superuser", DropUser(ctx, s.dial, "postgres"), "reserved")
		checkRefusal(t, "nobody", DropUser(ctx, s.dial, "nobody"), "no user")

		s.mustExecAs(t, "postgres", "", "shop", `REASSIGN OWNED BY "clerk" TO shop`)
		session, err := s.login(ctx, "clerk", "another password", "shop")
		must(err)
		must(DropUser(ctx, s.dial, "clerk"))
		if err := session.Ping(ctx); err == nil {
			t.Error("a session of the user that was dropped goes on")
		}
		_ = session.Close(ctx)
		must(DropUser(ctx, s.dial, "reader-1"))
		s.mustExecAs(t, "shop", password, "shop", "SELECT * FROM own")
	})

	t.Run("an object that is made while the user is dropped", func(t *testing.T) {
		must(CreateUser(ctx, s.dial, user(NewUser{Name: "racer", Database: "shop"})))
		dials := 0
		dial := func(ctx context.Context, database string) (*pgx.Conn, error) {
			if dials++; dials == 4 { // after the first check, which visits two databases
				s.mustExecAs(t, "postgres", "", "shop", "CREATE TABLE raced (n int); ALTER TABLE raced OWNER TO racer")
			}
			return s.dial(ctx, database)
		}
		checkRefusal(t, "the owner of a table", DropUser(ctx, dial, "racer"), "table raced (in shop)")
		s.mustExecAs(t, "racer", password, "shop", "SELECT * FROM raced")
	})

	t.Run("a database's former owner", func(t *testing.T) {
		must(CreateUser(ctx, s.dial, user(NewUser{Name: "reader-2", Database: "shop", ReadOnly: true})))
		must(CreateUser(ctx, s.dial, user(NewUser{Name: "heir"})))
		s.mustExecAs(t, "postgres", "", "shop", "CREATE FOREIGN DATA WRAPPER far; CREATE SERVER far FOREIGN DATA WRAPPER far; CREATE USER MAPPING FOR shop SERVER far")
		// The default privileges of a non-owner cover only its own tables.
		s.mustExecAs(t, "racer", password, "shop", `ALTER DEFAULT PRIVILEGES GRANT INSERT ON TABLES TO "reader-2"`)
		for _, d := range []string{"postgres", "half", "shop"} {
			s.mustExecAs(t, "postgres", "", d, "REASSIGN OWNED BY shop, racer TO heir")
		}
		must(DropUser(ctx, s.dial, "shop"))
		must(DropUser(ctx, s.dial, "racer"))
		s.mustExecAs(t, "heir", password, "shop", "CREATE TABLE new (id serial)")
		s.mustExecAs(t, "reader-2", password, "shop", "SELECT * FROM new, new_id_seq")
		denied("a reader writes", s.execAs(t, "reader-2", password, "shop", "BEGIN READ WRITE; INSERT INTO new VALUES (1)"))
	})

	log, err := os.ReadFile(filepath.Join(s.dir, "log"))
	must(err)
	if !strings.Contains(string(log), "CREATE ROLE") {
		t.Error("the server's log has no statements")
	}
	for _, secret := range []string{password, "another password"} {
		if strings.Contains(string(log), secret) {
			t.Error("the server's log holds a password")
		}
	}
}
