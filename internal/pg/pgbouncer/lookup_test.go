//go:build integration || full

package pgbouncer

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

// psql runs statements in one transaction as the superuser.
func (f *fixture) psql(t *testing.T, database string, statements ...string) string {
	t.Helper()
	return f.runTool(t, "psql", "-XAt", "-d", database, "-c", strings.Join(statements, ";"))
}

func (f *fixture) runTool(t *testing.T, program string, args ...string) string {
	t.Helper()
	args = append([]string{"-h", f.pgDir, "-p", fmt.Sprint(testPort), "-U", "postgres"}, args...)
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", program, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestLookup(t *testing.T) {
	f := newFixture(t, Transaction)
	version, err := f.console.Version(t.Context())
	must.Succeed(t, err)
	f.conf.Version = version
	f.reload(t, "")
	admin := f.superuser(t)
	execSQL(t, admin, "CREATE DATABASE fresh TEMPLATE template0", "ALTER SYSTEM SET default_transaction_isolation = serializable",
		"SELECT pg_reload_conf()")
	home := "fresh"
	if HasAuthDatabase(version) {
		home = AuthDatabase
	}

	// A login waits for the function.
	f.psql(t, AuthDatabase, CurrentLookup.RemoveSQL())
	login := make(chan error, 1)
	go func() {
		_, err := f.dial(t, "app", "secret", "fresh")
		login <- err
	}()
	f.await(t, "the login to wait", func(ctx context.Context) error {
		return admin.QueryRow(ctx, "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = $1", home).Scan()
	})
	f.psql(t, home, CurrentLookup.InstallSQL()...)
	must.Succeed(t, <-login)

	// A rollback and another upgrade keep the clients.
	held, err := f.dial(t, "app", "secret", "fresh")
	must.Succeed(t, err)
	f.psql(t, "fresh", FormerLookup.InstallSQL()...)
	for _, lookup := range []Lookup{FormerLookup, CurrentLookup} {
		f.conf.Lookup = lookup
		f.reload(t, "")
		want := Needs{Former: lookup == FormerLookup, EachDatabase: !HasAuthDatabase(version)}
		if got, err := f.console.Needs(t.Context()); err != nil || got != want {
			t.Errorf("with %v, the needs are %+v, want %+v: %v", lookup, got, want, err)
		}
		_, err := f.dial(t, "app", "secret", "fresh")
		must.Succeed(t, err)
		backendPID(t, held)
	}

	// The removal keeps a user's objects, and otherwise leaves nothing in a dump.
	f.psql(t, "fresh", "CREATE TABLE pgha_pooler.kept ()", FormerLookup.RemoveSQL())
	f.psql(t, "fresh", "DROP TABLE pgha_pooler.kept", FormerLookup.RemoveSQL())
	for _, database := range []string{"fresh", AuthDatabase} {
		if dump := f.runTool(t, "pg_dump", "--create", database); strings.Contains(dump, "pgha") {
			t.Errorf("the dump mentions pgha:\n%s", dump)
		}
	}
}
