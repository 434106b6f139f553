//go:build full

package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

// checkRestore restores a target into a scratch server and checks the result of a query. It returns the warning.
func checkRestore(t *testing.T, f *fixture, to Target, query, want string) string {
	t.Helper()
	got, err := workspaceOfE(f).restoreScratch(t.Context(), planOfE(t, f, to), true, progressHooks{})
	must.Succeed(t, err)
	defer func() { must.Succeed(t, got.destroy(t.Context())) }()
	rows, err := got.queryColumn(t.Context(), query)
	must.Succeed(t, err)
	if strings.Join(rows, " ") != want {
		safety.WrongRestoredData.Errorf(t, "%s: got %q, want %q", to, rows, want)
	}
	return got.Warning
}

// DROP DATABASE and DROP TABLESPACE delete files before the commit at which PostgreSQL ends a recovery.
func TestRestoreBeforeDrop(t *testing.T) {
	s := newFixture(t)
	for _, sql := range []string{"CREATE DATABASE a", "CREATE DATABASE b", "CREATE TABLESPACE c LOCATION '" + s.mkdir(t, "c") + "'"} {
		execSQL(t, s.live, sql)
	}
	execSQL(t, s.live, "CREATE TABLE orders (id text)")
	s.backUp(t)
	targets := map[string]Target{"a b": s.now(t)} // no commit since the backup
	execSQL(t, s.live, "DROP DATABASE a")
	execSQL(t, s.live, "INSERT INTO orders VALUES (1)")
	targets["1 b"] = s.now(t)
	execSQL(t, s.live, "DROP DATABASE b")
	targets["1"] = s.now(t)
	execSQL(t, s.live, "DROP TABLESPACE c")
	execSQL(t, s.live, "UPDATE pg_database SET datconnlimit = -2 WHERE datname = 'template1'") // as after an interrupted DROP
	must.Succeed(t, switchAndArchiveWAL(t.Context(), s.live))
	const query = "SELECT id FROM public.orders UNION SELECT datname FROM pg_database WHERE length(datname) = 1 ORDER BY 1"
	for want, to := range targets {
		if warning := checkRestore(t, s, to, query, want); warning != "" {
			t.Errorf("%s: %s", want, warning)
		}
	}
	if warning := checkRestore(t, s, Target{}, query, "1"); !strings.Contains(warning, "database template1 was already being dropped") {
		t.Errorf("the warning about an invalid database is %q", warning)
	}
}

func TestRestoreFromOlderBackup(t *testing.T) {
	s := newFixture(t)
	execSQL(t, s.live, "CREATE TABLE orders AS SELECT '1' AS id")
	s.backUp(t)
	execSQL(t, s.live, "INSERT INTO orders VALUES (2)")
	must.Succeed(t, s.repository.Backup(t.Context(), 1, false, nil))
	execSQL(t, s.live, "INSERT INTO orders VALUES (3)")
	must.Succeed(t, switchAndArchiveWAL(t.Context(), s.live))
	manifests, err := filepath.Glob(filepath.Join(s.dir, "store/*/backup/main/*I/backup.manifest*"))
	must.Succeed(t, err)
	for _, file := range manifests {
		must.Succeed(t, os.Truncate(file, 100))
	}
	if warning := checkRestore(t, s, Target{}, "SELECT id FROM public.orders", "1 2 3"); !strings.Contains(warning, "I cannot be restored") {
		t.Errorf("the warning about the skipped backup is %q", warning)
	}
	if first := planOfE(t, s, Latest()).first(); !first.Full || first.IsSuspect() {
		t.Errorf("the next restore begins with %+v", first.Backup)
	}
}

// The limit is in neither the backup nor the cluster's settings, and the prepared transaction locks a table.
func TestRestoreWithRaisedPreparedLimit(t *testing.T) {
	s := newFixture(t)
	execSQL(t, s.live, "CREATE TABLE orders ()")
	s.backUp(t)
	execSQL(t, s.live, "ALTER SYSTEM SET max_prepared_transactions = 5")
	s.run(t, "pg_ctl", "stop", "-D", filepath.Join(s.dir, "live"), "-s", "-w")
	_ = s.live.Close(t.Context()) // the server has closed it
	s.live, _ = s.startLive(t)
	execSQL(t, s.live, "BEGIN; LOCK orders; PREPARE TRANSACTION 'xa'")
	must.Succeed(t, switchAndArchiveWAL(t.Context(), s.live))
	if warning := checkRestore(t, s, Target{}, "SELECT gid FROM pg_prepared_xacts", "xa"); warning != "" {
		t.Error(warning)
	}
}
