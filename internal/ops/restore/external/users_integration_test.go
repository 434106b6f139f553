//go:build integration || full

package external

import (
	"strings"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

func TestRevivedAccess(t *testing.T) {
	s := pgserver.Start(t)
	conn, err := s.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	defer conn.Close(t.Context())
	usersAfter := func(sql string) Users {
		s.SQL(t, "postgres", sql)
		users, err := ReadUsers(t.Context(), conn)
		must.Succeed(t, err)
		return users
	}
	none := usersAfter("SELECT")
	target := usersAfter(`CREATE USER "Has left"; CREATE USER locked; CREATE USER leaked PASSWORD 'a'; CREATE USER expired PASSWORD 'a';
		CREATE USER same PASSWORD 'a'; CREATE USER replicator PASSWORD 'a';
		CREATE ROLE staff IN ROLE pg_read_all_data; CREATE USER demoted CREATEDB IN ROLE staff`)
	present := usersAfter(`DROP USER "Has left"; ALTER USER locked NOLOGIN; ALTER USER leaked PASSWORD 'b';
		ALTER USER expired VALID UNTIL '2000-01-01'; ALTER USER same CREATEDB; ALTER USER replicator PASSWORD 'b';
		REVOKE pg_read_all_data FROM staff; ALTER USER demoted NOCREATEDB; CREATE USER hired`)
	got := strings.Join(RevivedAccess(present, target), "\n")
	for _, want := range []string{
		`log in again: "Has left", locked;`, "password again: expired, leaked;", "rights again: demoted (CREATEDB, pg_read_all_data);",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the warnings lack %q:\n%s", want, got)
		}
	}
	if got := RevivedAccess(present, none); len(got) != 0 {
		t.Errorf("without users: %q", got)
	}
	if got := RevivedAccess(nil, target); len(got) != 1 {
		t.Errorf("with unknown users: %q", got)
	}
}
