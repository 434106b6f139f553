//go:build full

package postgres

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// lookAgain has a surveyor look at all databases, as if time had passed.
func lookAgain(s *Surveyor) {
	for _, k := range s.known {
		k.due = time.Time{}
	}
}

// TestSurvey: what a host lacks is found on the primary and on a replica alike, in
// each database, while databases can be dropped.
func TestSurvey(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	own := filepath.Join(s.dir, "own.so")
	libraries, err := filepath.Glob(filepath.Join(filepath.Dir(s.bin), "lib", "pg_trgm.so"))
	must(t, err)
	data, err := os.ReadFile(libraries[0])
	must(t, err)
	must(t, os.WriteFile(own, data, 0o755))
	in := func(database string, statements ...string) {
		t.Helper()
		conn, err := NewSurveyor(ReaderConfig{SocketDir: s.dir, Port: testPort, User: "postgres"}).open(t.Context(), database, nil)
		must(t, err)
		defer func() { must(t, conn.Close(t.Context())) }()
		for _, sql := range statements {
			_, err = conn.Exec(t.Context(), sql)
			must(t, err)
		}
	}
	in("postgres", `CREATE DATABASE "La ""den"`, "CREATE DATABASE far", "CREATE DATABASE shut ALLOW_CONNECTIONS false", "CREATE DATABASE gone",
		"ALTER DATABASE shut SET lc_time = 'C'")
	in(`La "den`, "CREATE FUNCTION public.f(text, text) RETURNS real LANGUAGE c AS '"+own+"', 'similarity'", "UPDATE pg_extension SET extversion = '99.0'",
		`CREATE TABLE public.t (a text COLLATE "de-x-icu" PRIMARY KEY, b text COLLATE "sv-x-icu")`,
		`UPDATE pg_collation SET collversion = '1' WHERE collname IN ('de-x-icu', 'sv-x-icu', 'fr-x-icu')`)
	in("postgres", "CREATE UNLOGGED TABLE public.z (a int PRIMARY KEY, b text)")
	in(`La "den`, `CREATE UNLOGGED TABLE public."A b" ()`, "CREATE UNLOGGED TABLE public.b ()", "CREATE UNLOGGED TABLE public.c ()", "CREATE TEMPORARY TABLE d ()")
	in("postgres", "UPDATE pg_database SET datcollate = 'xx_YY.utf8' WHERE datname IN ('far', 'shut')", `ALTER DATABASE "La ""den" SET session_preload_libraries = 'lost_one'`)
	// Nobody but root writes where dictionaries are, so their names change here.
	in(`La "den`, "CREATE TEXT SEARCH DICTIONARY public.a (TEMPLATE = thesaurus, DictFile = thesaurus_sample, Dictionary = simple)",
		"CREATE TEXT SEARCH DICTIONARY public.b (TEMPLATE = ispell, DictFile = ispell_sample, AffFile = ispell_sample)",
		"UPDATE pg_ts_dict SET dictinitoption = replace(dictinitoption, '_sample', '_lost') WHERE dictname IN ('a', 'b')",
		"CREATE TEXT SEARCH DICTIONARY public.c (TEMPLATE = synonym, Synonyms = synonym_sample)")
	replica := s.standby(t, "n2")
	must(t, os.Remove(own))
	replica.ctl(t, "start")

	for name, server := range map[string]*server{"primary": s, "replica": replica} {
		surveyor := NewSurveyor(ReaderConfig{SocketDir: server.dir, Port: testPort, User: "postgres"})
		var found Survey
		waitFor(t, "a survey of the "+name, func() bool {
			lookAgain(surveyor)
			found, err = surveyor.Look(t.Context())
			return err == nil && found.Unseen == 0 && found.Silent == nil
		})
		if found.Recovery != (name == "replica") {
			t.Errorf("the %s is taken for another", name)
		}
		var lacks []Need
		for _, n := range found.Needs {
			if n.Missing {
				n.Have = strings.Trim(n.Have, ".0123456789")
				if n.Kind == NeedDictionary {
					n.Name = filepath.Base(n.Name)
				}
				lacks = append(lacks, n)
			}
		}
		if d := cmp.Diff(Unlogged{Count: 4, Names: []string{`La "den.public."A b"`, `La "den.public.b`, `La "den.public.c`}}, found.Unlogged); d != "" {
			t.Errorf("unlogged tables on the %s (-want +got):\n%s", name, d)
		}
		laden := []string{`La "den`}
		want := []Need{
			{Kind: NeedDictionary, Name: "ispell_lost.affix", Databases: laden, Missing: true},
			{Kind: NeedDictionary, Name: "ispell_lost.dict", Databases: laden, Missing: true},
			{Kind: NeedDictionary, Name: "thesaurus_lost.ths", Databases: laden, Missing: true},
			{Kind: NeedExtension, Name: "plpgsql", Databases: laden, Missing: true, Want: "99.0"},
			{Kind: NeedLibrary, Name: own, Databases: laden, Missing: true},
			{Kind: NeedLocale, Name: "xx_YY.utf8", Databases: []string{"far", "shut"}, Missing: true},
			{Kind: NeedOrder, Name: `"de-x-icu"`, Databases: laden, Missing: true, Want: "1", ICU: true, Sorted: true, Collation: `"de-x-icu"`},
			{Kind: NeedOrder, Name: `"sv-x-icu"`, Databases: laden, Missing: true, Want: "1", ICU: true, Collation: `"sv-x-icu"`},
			{Kind: NeedPreload, Name: "lost_one", Databases: laden, Missing: true},
		}
		if d := cmp.Diff(want, lacks); d != "" {
			t.Errorf("what the %s lacks (-want +got):\n%s", name, d)
		}
	}

	t.Run("databases come and go", func(t *testing.T) {
		surveyor := NewSurveyor(ReaderConfig{SocketDir: s.dir, Port: testPort, User: "postgres"})
		_, err := surveyor.Look(t.Context())
		must(t, err)
		in("postgres", "DROP DATABASE gone", "UPDATE pg_database SET datcollate = 'C' WHERE datname = 'far'")
		waitFor(t, "it to know postgres, template1, far and the one with a quote", func() bool {
			lookAgain(surveyor)
			found, err := surveyor.Look(t.Context())
			must(t, err)
			return len(surveyor.known) == 4 && found.Unseen == 0 && found.Silent == nil
		})
		var sessions int
		conn, _ := s.session(t)
		waitFor(t, "its sessions to end", func() bool {
			must(t, conn.QueryRow(t.Context(), "SELECT count(*) FROM pg_stat_activity WHERE application_name = $1", ownName).Scan(&sessions))
			return sessions == 0
		})
	})

	t.Run("nobody can log in", func(t *testing.T) {
		in("postgres", "ALTER SYSTEM SET session_preload_libraries = 'lost_two'", "SELECT pg_reload_conf()")
		found, err := NewSurveyor(ReaderConfig{SocketDir: s.dir, Port: testPort, User: "postgres"}).Look(t.Context())
		must(t, err)
		if !slices.ContainsFunc(found.Needs, func(n Need) bool {
			return n.Kind == NeedPreload && n.Name == "lost_two" && n.Missing && n.Databases == nil
		}) {
			t.Errorf("the library that all sessions load is not missed: %+v", found.Needs)
		}
	})
}

// TestSurveyFails: a look that fails says nothing about the database, unless that cannot
// be opened, and is not taken up again at once.
func TestSurveyFails(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	s.exec(t, "CREATE DATABASE broken")
	conn, err := NewSurveyor(ReaderConfig{SocketDir: s.dir, Port: testPort, User: "postgres"}).open(t.Context(), "broken", nil)
	must(t, err)
	for _, sql := range []string{"SET allow_system_table_mods = on", "ALTER TABLE pg_extension RENAME TO away"} {
		_, err = conn.Exec(t.Context(), sql)
		must(t, err)
	}
	must(t, conn.Close(t.Context()))

	surveyor := NewSurveyor(ReaderConfig{SocketDir: s.dir, Port: testPort, User: "postgres"})
	var found Survey
	waitFor(t, "the others to be seen", func() bool {
		lookAgain(surveyor)
		found, err = surveyor.Look(t.Context())
		must(t, err)
		return found.Unseen == 0 && slices.Equal(found.Silent, []string{"broken"})
	})
	for _, n := range found.Needs {
		if n.Kind == NeedAccess {
			t.Errorf("a database that can be opened cannot be: %+v", n)
		}
	}
	due := 0
	for _, k := range surveyor.known {
		if k.vain > 0 && k.due.After(k.at) {
			due++
		}
	}
	if due != 1 {
		t.Errorf("%d databases wait for another try, want one", due)
	}
}
