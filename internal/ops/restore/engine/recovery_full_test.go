//go:build full

package engine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

// checkRestore restores a target into a temporary server and checks the result of a query. It returns the warning.
func checkRestore(t *testing.T, f *restoretest.Fixture, to target.Target, query, want string) string {
	t.Helper()
	got, err := workspaceOf(f).RestoreScratch(t.Context(), planOf(t, f, to), true, Hooks{})
	must.Succeed(t, err)
	defer func() { must.Succeed(t, got.Destroy(t.Context())) }()
	rows, err := got.QueryColumn(t.Context(), query)
	must.Succeed(t, err)
	if strings.Join(rows, " ") != want {
		safety.WrongRestoredData.Errorf(t, "%s: got %q, want %q", to, rows, want)
	}
	return got.Warning
}

// DROP DATABASE and DROP TABLESPACE delete files before the commit at which PostgreSQL ends a recovery.
func TestRestoreBeforeDrop(t *testing.T) {
	s := restoretest.Start(t)
	for _, sql := range []string{"CREATE DATABASE a", "CREATE DATABASE b", "CREATE TABLESPACE c LOCATION '" + s.Mkdir(t, "c") + "'"} {
		restoretest.Exec(t, s.Live, sql)
	}
	restoretest.Exec(t, s.Live, "CREATE TABLE orders (id text)")
	s.BackUp(t)
	targets := map[string]target.Target{"a b": s.Now(t)} // no commit since the backup
	restoretest.Exec(t, s.Live, "DROP DATABASE a")
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (1)")
	targets["1 b"] = s.Now(t)
	restoretest.Exec(t, s.Live, "DROP DATABASE b")
	targets["1"] = s.Now(t)
	restoretest.Exec(t, s.Live, "DROP TABLESPACE c")
	restoretest.Exec(t, s.Live, "UPDATE pg_database SET datconnlimit = -2 WHERE datname = 'template1'") // as after an interrupted DROP
	must.Succeed(t, archivewal.Switch(t.Context(), s.Live))
	const query = "SELECT id FROM public.orders UNION SELECT datname FROM pg_database WHERE length(datname) = 1 ORDER BY 1"
	for want, to := range targets {
		if warning := checkRestore(t, s, to, query, want); warning != "" {
			t.Errorf("%s: %s", want, warning)
		}
	}
	warning := checkRestore(t, s, target.Latest(), query, "1")
	if !strings.Contains(warning, "database template1 was already being dropped") {
		t.Errorf("the warning about an invalid database is %q", warning)
	}
}

func TestRestoreFromOlderBackup(t *testing.T) {
	s := restoretest.Start(t)
	restoretest.Exec(t, s.Live, "CREATE TABLE orders AS SELECT '1' AS id")
	s.BackUp(t)
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (2)")
	must.Succeed(t, s.Repository.Backup(t.Context(), 1, false, nil))
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (3)")
	must.Succeed(t, archivewal.Switch(t.Context(), s.Live))
	manifests, err := filepath.Glob(filepath.Join(s.Dir, "store/*/backup/main/*I/backup.manifest*"))
	must.Succeed(t, err)
	for _, file := range manifests {
		must.Succeed(t, os.Truncate(file, 100))
	}
	warning := checkRestore(t, s, target.Latest(), "SELECT id FROM public.orders", "1 2 3")
	if !strings.Contains(warning, "I cannot be restored") {
		t.Errorf("the warning about the skipped backup is %q", warning)
	}
	if first := planOf(t, s, target.Latest()).First(); !first.Full || first.IsSuspect() {
		t.Errorf("the next restore begins with %+v", first.Backup)
	}
}

// The limit is in neither the backup nor the cluster's settings, and the prepared transaction locks a table.
func TestRestoreWithRaisedPreparedLimit(t *testing.T) {
	s := restoretest.Start(t)
	restoretest.Exec(t, s.Live, "CREATE TABLE orders ()")
	s.BackUp(t)
	restoretest.Exec(t, s.Live, "ALTER SYSTEM SET max_prepared_transactions = 5")
	s.Run(t, "pg_ctl", "stop", "-D", filepath.Join(s.Dir, "live"), "-s", "-w")
	_ = s.Live.Close(t.Context()) // the server has closed it
	s.Live, _ = s.StartLive(t)
	restoretest.Exec(t, s.Live, "BEGIN; LOCK orders; PREPARE TRANSACTION 'xa'")
	must.Succeed(t, archivewal.Switch(t.Context(), s.Live))
	if warning := checkRestore(t, s, target.Latest(), "SELECT gid FROM pg_prepared_xacts", "xa"); warning != "" {
		t.Error(warning)
	}
}
