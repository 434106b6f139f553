//go:build full

package postgres

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/pgsession"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// TestDependencyScan checks that missing dependencies are found in each database, on a primary and a replica, without blocking
// DROP DATABASE.
func TestDependencyScan(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	library := filepath.Join(s.dir, "own.so")
	libraries, err := filepath.Glob(filepath.Join(filepath.Dir(s.bin), "lib", "pg_trgm.so"))
	must.Succeed(t, err)
	data, err := os.ReadFile(libraries[0])
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(library, data, 0o755))
	execIn := func(database string, statements ...string) {
		t.Helper()
		conn, err := pgsession.Local{SocketDir: s.dir, Port: testPort, User: "postgres"}.Open(t.Context(), database, nil)
		must.Succeed(t, err)
		defer func() { must.Succeed(t, conn.Close(t.Context())) }()
		for _, sql := range statements {
			_, err = conn.Exec(t.Context(), sql)
			must.Succeed(t, err)
		}
	}
	execIn("postgres", `CREATE DATABASE "La ""den"`, "CREATE DATABASE far",
		"CREATE DATABASE shut ALLOW_CONNECTIONS false", "CREATE DATABASE gone",
		"ALTER DATABASE shut SET lc_time = 'C'")
	execIn(`La "den`, "CREATE FUNCTION public.f(text, text) RETURNS real LANGUAGE c AS '"+library+"', 'similarity'",
		"UPDATE pg_extension SET extversion = '99.0'",
		`CREATE TABLE public.t (a text COLLATE "de-x-icu" PRIMARY KEY, b text COLLATE "sv-x-icu")`,
		`UPDATE pg_collation SET collversion = '1' WHERE collname IN ('de-x-icu', 'sv-x-icu', 'fr-x-icu')`)
	execIn("postgres", "CREATE UNLOGGED TABLE public.z (a int PRIMARY KEY, b text)")
	execIn(`La "den`, `CREATE UNLOGGED TABLE public."A b" ()`, "CREATE UNLOGGED TABLE public.b ()",
		"CREATE UNLOGGED TABLE public.c ()", "CREATE TEMPORARY TABLE d ()")
	execIn("postgres", "UPDATE pg_database SET datcollate = 'xx_YY.utf8' WHERE datname IN ('far', 'shut')",
		`ALTER DATABASE "La ""den" SET session_preload_libraries = 'lost_one'`)
	// Only root can modify the dictionary files, so change their names in the catalog instead.
	execIn(`La "den`, "CREATE TEXT SEARCH DICTIONARY public.a (TEMPLATE = thesaurus, DictFile = thesaurus_sample, Dictionary = simple)",
		"CREATE TEXT SEARCH DICTIONARY public.b (TEMPLATE = ispell, DictFile = ispell_sample, AffFile = ispell_sample)",
		"UPDATE pg_ts_dict SET dictinitoption = replace(dictinitoption, '_sample', '_lost') WHERE dictname IN ('a', 'b')",
		"CREATE TEXT SEARCH DICTIONARY public.c (TEMPLATE = synonym, Synonyms = synonym_sample)")
	replica := s.standby(t, "n2")
	must.Succeed(t, os.Remove(library))
	replica.ctl(t, "start")

	for name, server := range map[string]*server{"primary": s, "replica": replica} {
		scanner := newTestInspector(t, server)
		var found DependencyReport
		wait.Until(t, "a survey of the "+name, func() bool {
			found, err = scanner.pass(t.Context())
			return err == nil && found.Unscanned == 0 && found.Unresponsive == nil
		})
		if found.Recovery != (name == "replica") {
			t.Errorf("the %s is taken for another", name)
		}
		var missing []Dependency
		for _, n := range found.Dependencies {
			if n.Missing {
				n.Have = strings.Trim(n.Have, ".0123456789")
				if n.Kind == DependencyDictionary {
					n.Name = filepath.Base(n.Name)
				}
				missing = append(missing, n)
			}
		}
		if d := cmp.Diff(UnloggedTables{Count: 4, Names: []string{`La "den.public."A b"`, `La "den.public.b`, `La "den.public.c`}},
			found.Unlogged); d != "" {
			t.Errorf("unlogged tables on the %s (-want +got):\n%s", name, d)
		}
		laden := []string{`La "den`}
		want := []Dependency{
			{Kind: DependencyDictionary, Name: "ispell_lost.affix", Databases: laden, Missing: true},
			{Kind: DependencyDictionary, Name: "ispell_lost.dict", Databases: laden, Missing: true},
			{Kind: DependencyDictionary, Name: "thesaurus_lost.ths", Databases: laden, Missing: true},
			{Kind: DependencyExtension, Name: "plpgsql", Databases: laden, Missing: true, Want: "99.0"},
			{Kind: DependencyLibrary, Name: library, Databases: laden, Missing: true},
			{Kind: DependencyLocale, Name: "xx_YY.utf8", Databases: []string{"far", "shut"}, Missing: true},
			{Kind: DependencyCollationVersion, Name: `"de-x-icu"`, Databases: laden, Missing: true,
				Want: "1", ICU: true, Sorted: true, Collation: `"de-x-icu"`},
			{Kind: DependencyCollationVersion, Name: `"sv-x-icu"`, Databases: laden,
				Missing: true, Want: "1", ICU: true, Collation: `"sv-x-icu"`},
			{Kind: DependencySessionPreload, Name: "lost_one", Databases: laden, Missing: true},
		}
		if d := cmp.Diff(want, missing); d != "" {
			t.Errorf("what the %s lacks (-want +got):\n%s", name, d)
		}
	}

	t.Run("databases come and go", func(t *testing.T) {
		scanner := newTestInspector(t, s)
		_, err := scanner.pass(t.Context())
		must.Succeed(t, err)
		execIn("postgres", "DROP DATABASE gone", "UPDATE pg_database SET datcollate = 'C' WHERE datname = 'far'")
		wait.Until(t, "it to know postgres, template1, far and the one with a quote", func() bool {
			found, err := scanner.pass(t.Context())
			must.Succeed(t, err)
			return len(scanner.last.Databases) == 4 && found.Unscanned == 0 && found.Unresponsive == nil
		})
		var sessions int
		conn, _ := s.session(t)
		wait.Until(t, "its sessions to end", func() bool {
			must.Succeed(t,
				conn.QueryRow(t.Context(), "SELECT count(*) FROM pg_stat_activity WHERE application_name = $1", appName).Scan(&sessions))
			return sessions == 0
		})
	})

	t.Run("nobody can log in", func(t *testing.T) {
		execIn("postgres", "ALTER SYSTEM SET session_preload_libraries = 'lost_two'", "SELECT pg_reload_conf()")
		found, err := newTestInspector(t, s).pass(t.Context())
		must.Succeed(t, err)
		if !slices.ContainsFunc(found.Dependencies, func(n Dependency) bool {
			return n.Kind == DependencySessionPreload && n.Name == "lost_two" && n.Missing && n.Databases == nil
		}) {
			t.Errorf("the library that all sessions load is not missed: %+v", found.Dependencies)
		}
	})
}

// A failed scan reports no missing dependency unless the connection is refused, and is not retried immediately.
func TestDependencyScanFailure(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	s.exec(t, "CREATE DATABASE broken")
	conn, err := pgsession.Local{SocketDir: s.dir, Port: testPort, User: "postgres"}.Open(t.Context(), "broken", nil)
	must.Succeed(t, err)
	for _, sql := range []string{"SET allow_system_table_mods = on", "ALTER TABLE pg_extension RENAME TO away"} {
		_, err = conn.Exec(t.Context(), sql)
		must.Succeed(t, err)
	}
	must.Succeed(t, conn.Close(t.Context()))

	scanner := newTestInspector(t, s)
	var found DependencyReport
	wait.Until(t, "the others to be seen", func() bool {
		found, err = scanner.pass(t.Context())
		must.Succeed(t, err)
		return found.Unscanned == 0 && slices.Equal(found.Unresponsive, []string{"broken"})
	})
	for _, n := range found.Dependencies {
		if n.Kind == DependencyAccess {
			t.Errorf("a database that can be opened cannot be: %+v", n)
		}
	}
	due := 0
	for _, d := range scanner.last.Databases {
		if f := d.Findings[DependencyCheck]; f.Failures > 0 && f.notBefore.After(d.visitedAt) {
			due++
		}
	}
	if due != 1 {
		t.Errorf("%d databases wait for another try, want one", due)
	}
}
