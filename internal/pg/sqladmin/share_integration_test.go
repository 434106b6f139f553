//go:build integration || full

package sqladmin

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func (s server) mustCreateUser(t *testing.T, u NewUser) {
	t.Helper()
	u.Verifier = mustVerifier(t, password)
	if err := CreateUser(t.Context(), s.dial, u); err != nil {
		t.Fatal(err)
	}
}

func (s server) mustDeny(t *testing.T, user, database, sql string) {
	t.Helper()
	if err := s.execAs(t, user, password, database, sql); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("%s: %s: error is %v, want that it is denied", user, sql, err)
	}
}

func (s server) mustCreateShop(t *testing.T, name string) {
	t.Helper()
	s.mustCreateUser(t, NewUser{Name: name})
	if err := CreateDatabase(t.Context(), s.dial, NewDatabase{Name: name, Owner: name}); err != nil {
		t.Fatal(err)
	}
}

func TestKindsOfUsers(t *testing.T) {
	s := newServer(t)
	for name, test := range map[string]func(*testing.T){
		"all tables": s.testAllTables, "released users": s.testReleasedUsers, "acts as": s.testActsAs,
		"monitor and createdb": s.testMonitorAndCreateDB, "drop database": s.testDropDatabase,
		"superuser's database": s.testSuperusersDatabase, "invalid database": s.testInvalidDatabase, "own access": s.testOwnAccess,
	} {
		t.Run(name, test)
	}
}

func (s server) testAllTables(t *testing.T) {
	s.mustCreateShop(t, "shop")
	s.mustCreateUser(t, NewUser{Name: "manual"})
	s.mustExecAs(t, "shop", password, "shop", "GRANT CONNECT ON DATABASE shop TO manual")
	s.mustCreateUser(t, NewUser{Name: "early-reader", Database: "shop", ReadOnly: true})
	s.mustCreateUser(t, NewUser{Name: "early", Database: "shop"})
	s.mustExecAs(t, "early", password, "shop", "CREATE TABLE a (id serial)")
	s.mustCreateUser(t, NewUser{Name: "late", Database: "shop"})
	s.mustCreateUser(t, NewUser{Name: "late-reader", Database: "shop", ReadOnly: true})
	s.mustExecAs(t, "shop", password, "shop", "CREATE SCHEMA billing; CREATE TABLE billing.b (id serial)")
	s.mustExecAs(t, "early", password, "shop", "CREATE TABLE billing.c (id serial)")
	s.mustExecAs(t, "late", password, "shop", "CREATE TABLE d (id serial)")
	for _, table := range []string{"a", "billing.b", "billing.c", "d"} {
		read, write := "SELECT FROM "+table+", "+table+"_id_seq", "BEGIN READ WRITE; INSERT INTO "+table+" DEFAULT VALUES"
		for _, user := range []string{"shop", "early", "late"} {
			s.mustExecAs(t, user, password, "shop", read+"; "+write)
		}
		for _, user := range []string{"early-reader", "late-reader"} {
			s.mustExecAs(t, user, password, "shop", read)
			s.mustDeny(t, user, "shop", write)
		}
	}
	s.mustDeny(t, "late-reader", "shop", "BEGIN READ WRITE; CREATE TABLE billing.e ()")
	for _, call := range []string{"lo_creat(-1)", "lo_create(0)", "lo_from_bytea(0, 'x')"} {
		for _, user := range []string{"shop", "early", "late", "manual"} {
			s.mustExecAs(t, user, password, "shop", "SELECT lo_unlink("+call+")")
		}
		for _, user := range []string{"early-reader", "late-reader"} {
			s.mustDeny(t, user, "shop", "BEGIN READ WRITE; SELECT "+call)
		}
	}
}

// releasedGrants are those of version 0.3.0 for a writer and a reader. An administrator has hidden a schema from the reader.
const releasedGrants = `CREATE SCHEMA hidden AUTHORIZATION old; CREATE TABLE hidden.pay (); ALTER TABLE hidden.pay OWNER TO old;
CREATE ROLE old_writer LOGIN PASSWORD '` + password + `'; CREATE ROLE old_reader LOGIN PASSWORD '` + password + `';
GRANT CONNECT ON DATABASE old TO old_writer, old_reader; GRANT USAGE, CREATE ON SCHEMA public, hidden TO old_writer;
GRANT SELECT ON hidden.pay TO old_reader; SET ROLE old;
ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO old_writer;
ALTER DEFAULT PRIVILEGES GRANT USAGE, SELECT, UPDATE ON SEQUENCES TO old_writer;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO old_reader; ALTER DEFAULT PRIVILEGES GRANT SELECT ON SEQUENCES TO old_reader;
CREATE SCHEMA billing; CREATE TABLE billing.a (id serial); SET ROLE old_writer; CREATE TABLE public.b (id serial);
RESET ROLE; CREATE SCHEMA tools`

func (s server) testReleasedUsers(t *testing.T) {
	s.mustCreateShop(t, "old")
	s.mustExecAs(t, "postgres", "", "old", releasedGrants)
	conn, err := s.dial(t.Context(), "old")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(t.Context()) }()
	if err := CompleteGrants(t.Context(), conn); err != nil {
		t.Fatal(err)
	}
	s.mustExecAs(t, "old", password, "old", "CREATE SCHEMA later; CREATE TABLE later.c ()")
	s.mustExecAs(t, "old_writer", password, "old", "CREATE TABLE d (id serial)")
	for _, user := range []string{"old", "old_writer", "old_reader"} {
		s.mustExecAs(t, user, password, "old", "SELECT FROM billing.a, b, b_id_seq, later.c, d, d_id_seq")
		s.mustDeny(t, user, "old", "SELECT FROM tools.anything")
	}
	s.mustDeny(t, "old_reader", "old", "TABLE hidden.pay")
	s.mustDeny(t, "old_reader", "old", "DELETE FROM b")
	s.mustDeny(t, "old_writer", "old", "CREATE TABLE billing.e ()")
}

func (s server) testSuperusersDatabase(t *testing.T) {
	if err := CreateDatabase(t.Context(), s.dial, NewDatabase{Name: "unowned"}); err != nil {
		t.Fatal(err)
	}
	s.mustCreateUser(t, NewUser{Name: "guest", Database: "unowned"})
	s.mustExecAs(t, "postgres", "", "unowned", "CREATE TABLE a (); CREATE SCHEMA repack")
	s.mustExecAs(t, "guest", password, "unowned", "TABLE a")
	s.mustDeny(t, "guest", "unowned", "CREATE TABLE repack.b ()")
}

func (s server) testActsAs(t *testing.T) {
	ctx := t.Context()
	s.mustCreateShop(t, "app")
	s.mustExecAs(t, "app", password, "app", `CREATE SCHEMA "a, b"; CREATE TABLE "a, b".t (); ALTER ROLE app SET search_path = "a, b", public`)
	s.mustExecAs(t, "postgres", "", "app", `ALTER ROLE app CONNECTION LIMIT 17; ALTER ROLE app SET my.text = 'it''s a=b, "c\"';
		ALTER ROLE app SET temp_tablespaces = ''; ALTER ROLE app IN DATABASE postgres SET search_path = "$user", "O""d'd", plain`)
	s.mustCreateUser(t, NewUser{Name: "app2", ActsAs: "app"})
	for want, u := range map[string]NewUser{
		"--acts-as app": {ActsAs: "app2"}, "no user": {ActsAs: "nobody"}, "not an application user": {ActsAs: "postgres"},
		"omit --db": {ActsAs: "app", Database: "app"},
	} {
		u.Name, u.Verifier = "app3", mustVerifier(t, password)
		checkRefusal(t, want, CreateUser(ctx, s.dial, u), want)
	}
	checkRefusal(t, "a login as an owner", CreateDatabase(ctx, s.dial, NewDatabase{Name: "other", Owner: "app2"}), "--owner app")
	if err := DropUser(ctx, s.dial, "app"); err != nil {
		t.Fatal(err)
	}
	if s.execAs(t, "app", password, "app", "SELECT") == nil {
		t.Error("the dropped login works")
	}
	checkRefusal(t, "a password for the dropped login", SetPassword(ctx, s.dial, "app", mustVerifier(t, password)), "use app2")
	// Rules for certificates and LDAP ask for no stored password, so its absence must not be the only obstacle.
	s.mustExecAs(t, "postgres", "", "app", "ALTER ROLE app PASSWORD '"+password+"'")
	if s.execAs(t, "app", password, "app", "SELECT") == nil {
		t.Error("the dropped login works after a successful authentication")
	}
	s.mustExecAs(t, "postgres", "", "app", "ALTER ROLE app PASSWORD NULL")
	conn, err := s.login(ctx, "app2", password, "app")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	for _, sql := range []string{"ALTER TABLE t ADD n int", "RESET ROLE", "CREATE TABLE u ()", "DISCARD ALL", "CREATE TABLE v ()"} {
		if _, err := conn.Exec(ctx, sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	s.mustCreateUser(t, NewUser{Name: "app3", ActsAs: "app"})
	if err := DropUser(ctx, s.dial, "app2"); err != nil { // it owns nothing
		t.Fatal(err)
	}
	s.mustExecAs(t, "app3", password, "app", "TRUNCATE t, u, v")
	s.mustExecAs(t, "postgres", "", "app", `DO $$ BEGIN
		ASSERT (SELECT rolconnlimit FROM pg_roles WHERE rolname = 'app3') = 17, 'the connection limit was not copied';
		ASSERT NOT EXISTS (SELECT setdatabase, unnest(setconfig) FROM pg_db_role_setting WHERE setrole = 'app'::regrole
			EXCEPT SELECT setdatabase, unnest(setconfig) FROM pg_db_role_setting WHERE setrole = 'app3'::regrole), 'the settings differ';
		END $$`)
}

func (s server) testMonitorAndCreateDB(t *testing.T) {
	s.mustCreateShop(t, "before")
	s.mustCreateUser(t, NewUser{Name: "exporter", Monitor: true})
	s.mustCreateShop(t, "after")
	for _, database := range []string{"postgres", "before", "after"} {
		s.mustExecAs(t, "exporter", password, database, "SELECT pg_ls_waldir()")
	}
	s.mustExecAs(t, "after", password, "after", "CREATE TABLE t ()")
	s.mustDeny(t, "exporter", "after", "TABLE t")
	s.mustDeny(t, "after", "postgres", "CREATE DATABASE test_after")
	s.mustCreateUser(t, NewUser{Name: "django", CreateDB: true})
	s.mustExecAs(t, "django", password, "postgres", "CREATE DATABASE test_django")
}

func (s server) testInvalidDatabase(t *testing.T) {
	ctx := t.Context()
	s.mustCreateShop(t, "half")
	s.mustCreateUser(t, NewUser{Name: "half_reader", Database: "half", ReadOnly: true})
	s.mustExecAs(t, "postgres", "", "postgres", "UPDATE pg_database SET datconnlimit = -2 WHERE datname = 'half'")
	checkRefusal(t, "create it again", CreateDatabase(ctx, s.dial, NewDatabase{Name: "half", Owner: "half"}), "pgha db drop half")
	checkRefusal(t, "drop its user", DropUser(ctx, s.dial, "half_reader"), "pgha db drop half")
	list, err := Databases(ctx, s.dial)
	if err != nil || !slices.ContainsFunc(list, func(d Database) bool { return d.Name == "half" && d.Invalid }) {
		t.Errorf("the list does not mark the database as invalid: %v, %v", list, err)
	}
	s.mustExecAs(t, "postgres", "", "postgres", "DROP DATABASE half")
}

func (s server) testDropDatabase(t *testing.T) {
	ctx := t.Context()
	for name, want := range map[string]string{"postgres": "must stay", "template0": "must stay", "nothing": "no database", "": "empty"} {
		_, err := CanDropDatabase(ctx, s.dial, name)
		checkRefusal(t, name, err, want)
	}
	s.mustCreateShop(t, "doomed")
	d, err := CanDropDatabase(ctx, s.dial, "doomed")
	if err != nil {
		t.Fatal(err)
	}
	checkRefusal(t, "no restore point", d.Drop(ctx, func() error { return errors.New("no archive") }), "no archive")
	session, err := s.login(ctx, "doomed", password, "doomed")
	if err != nil {
		t.Fatal(err)
	}
	err = d.Drop(ctx, func() error {
		if session.Ping(ctx) == nil || s.execAs(t, "doomed", password, "doomed", "SELECT") == nil {
			t.Error("a client can commit after the restore point")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = CanDropDatabase(ctx, s.dial, "doomed")
	checkRefusal(t, "after the drop", err, "no database")
}
