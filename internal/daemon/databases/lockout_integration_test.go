//go:build integration || full

package databases

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pgha/internal/node/install"
	"pgha/internal/pg/pgtool"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// TestUnlockSuperuser locks the superuser out in each way, and undoes that in an open session or on the stopped server.
func TestUnlockSuperuser(t *testing.T) {
	s := pgserver.New(t)
	s.WriteConfig(t, "postgresql.conf", "unix_socket_directories = '"+s.Dir+"'\nlisten_addresses = ''\n")
	start := func() { s.Run(t, "pg_ctl", "start", "-l", filepath.Join(s.Dir, "log")) }
	s.Start(t)
	s.SQL(t, "postgres", "CREATE ROLE other SUPERUSER LOGIN")
	lock := func(sql string) {
		s.Run(t, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-U", "other", "-d", "template1", "-c", sql)
	}
	expect := func(sql string, isLocked bool) {
		t.Helper()
		c, err := s.Connect(t.Context(), "postgres")
		if got := lockoutOfLogin(t.Context(), c, err, true); (got != nil) != isLocked || !isLocked && err != nil {
			t.Fatalf("%s: the lockout is %v after the login's error %v, want a lockout: %t", sql, got, err, isLocked)
		}
	}
	session, err := s.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	defer session.Close(t.Context())
	for _, sql := range []string{
		"ALTER ROLE postgres NOLOGIN",
		"ALTER ROLE postgres RENAME TO boss",
		"ALTER ROLE postgres SET session_preload_libraries = missing",
		"ALTER ROLE postgres IN DATABASE postgres SET local_preload_libraries = missing",
		"ALTER DATABASE postgres ALLOW_CONNECTIONS false",
	} {
		lock(sql)
		expect(sql, true)
		var isForbidden, loadsLibraries bool
		must.Succeed(t, session.QueryRow(t.Context(), lockoutSignsSQL).Scan(&isForbidden, &loadsLibraries))
		if !isForbidden && !loadsLibraries {
			t.Errorf("%s: the open session sees no sign of it", sql)
		}
		must.Succeed(t, unlockIn(t.Context(), session))
		expect(sql, false)
	}

	lock("ALTER ROLE postgres RENAME TO boss; CREATE ROLE postgres")
	if unlockIn(t.Context(), session) == nil {
		t.Error("another role with the superuser's name has become a superuser")
	}
	lock("DROP ROLE postgres; ALTER ROLE boss RENAME TO postgres")

	relationMap := filepath.Join(s.Dir, "data/global/pg_filenode.map")
	must.Succeed(t, os.Chmod(relationMap, 0))
	if c, err := s.Connect(t.Context(), "postgres"); err == nil || lockoutOfLogin(t.Context(), c, err, false) != nil {
		t.Errorf("an unreadable file must fail the login, and is no lockout: %v", err)
	}
	must.Succeed(t, os.Chmod(relationMap, 0o600))

	// From PostgreSQL 16 on, ALTER ROLE refuses to demote the first superuser.
	const demote = "UPDATE pg_authid SET rolsuper = false WHERE rolname = 'postgres'"
	lock(demote)
	expect(demote, true)
	if unlockIn(t.Context(), session) == nil || session.Ping(t.Context()) != nil {
		t.Error("the demoted session must fail, and stay usable")
	}
	lock("ALTER ROLE postgres RENAME TO boss; ALTER DATABASE postgres ALLOW_CONNECTIONS false")
	s.Run(t, "pg_ctl", "stop")
	tools := pgtool.Tools{BinDir: s.BinDir, Command: s.Command}
	statements := slices.Concat(unlockSQL, []string{dropTemporaryTablesSQL})
	err = install.RunStopped(t.Context(), tools, filepath.Join(s.Dir, "data"), "postgres", statements)
	start()
	must.Succeed(t, err)
	expect(demote, false)
}
