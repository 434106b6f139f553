package databases

import (
	"strings"
	"testing"

	"pgha/internal/pg/postgres"
)

func TestMissingDependencies(t *testing.T) {
	app := []string{"app"}
	packages := map[string]string{"pg_cron": "postgresql-15-cron", "extension vector": "postgresql-15-pgvector"}
	missing := func(kind postgres.DependencyKind, name string, databases ...string) postgres.Dependency {
		return postgres.Dependency{Kind: kind, Name: name, Databases: databases, Missing: true}
	}
	mismatch := func(locale, want, have string) postgres.Dependency {
		return postgres.Dependency{Kind: postgres.DependencyCollationVersion, Name: locale,
			Databases: []string{`La "den`}, Missing: true, Want: want, Have: have, Sorted: true}
	}
	unsorted, column := mismatch("lv_LV", "2.36", "2.41"), mismatch("lv_LV.utf8", "2.41", "2.36")
	unsorted.Sorted, column.Collation = false, `"lv_LV.utf8"`
	for _, c := range []struct {
		name                  string
		replica               bool
		deps                  []postgres.Dependency
		subject, text, remedy string
		impact                string
	}{
		{"what is there", false, []postgres.Dependency{{Kind: postgres.DependencyLibrary, Name: "$libdir/pg_trgm", Databases: app}},
			"", "", "", ""},
		{"locale", true, []postgres.Dependency{missing(postgres.DependencyLocale, "de_DE.utf8", "laden")},
			"locale de_DE.utf8", "connections to database laden fail here",
			"apt install locales; echo 'de_DE.UTF-8 UTF-8' >>/etc/locale.gen; locale-gen; pgha restart n2",
			"cannot open database laden: it has no locale de_DE.utf8"},
		{"locale of a column", true, []postgres.Dependency{missing(postgres.DependencyCollation, "de_DE.utf8", "a", "b", "c", "d")},
			"locale de_DE.utf8",
			"in databases a, b, c and 1 more fail here", "locale-gen; pgha restart n2", "cannot sort or format by the locale de_DE.utf8"},
		{"library", true, []postgres.Dependency{missing(postgres.DependencyLibrary, "$libdir/pg_cron", "app"),
			missing(postgres.DependencyExtension, "pg_cron", "app")}, "library pg_cron", "calls to it in database app fail here",
			"apt install postgresql-15-cron", "has no library pg_cron, which database app uses"},
		{"library that nobody has a package of", true, []postgres.Dependency{missing(postgres.DependencyLibrary, "/opt/own.so", "app")},
			"library own", "fail here", "dpkg -S own.so", "has no library own"},
		{"library of all sessions", true, []postgres.Dependency{missing(postgres.DependencySessionPreload, "pg_cron")}, "library pg_cron",
			"connections to all databases fail", "apt install", "rejects connections to all databases"},
		{"library of the server", false, []postgres.Dependency{missing(postgres.DependencySharedPreload, "pg_cron")},
			"library pg_cron", "does not start again", "apt install", ""},
		{"extension without a library", true, []postgres.Dependency{missing(postgres.DependencyExtension, "vector", "app")},
			"extension vector", "cannot be updated or restored", "apt install postgresql-15-pgvector", ""},
		{"older extension", true,
			[]postgres.Dependency{{Kind: postgres.DependencyExtension, Name: "x", Databases: app, Missing: true, Want: "1.2", Have: "1.1"}},
			"extension x",
			"uses version 1.2, and this host has 1.1", "as on the other data node", "has version 1.1 of the extension x"},
		{"dictionary", true, []postgres.Dependency{missing(postgres.DependencyDictionary, "/usr/share/x/tsearch_data/de.affix", "app")},
			"dictionary de.affix",
			"/usr/share/x/tsearch_data has no such file here, so text searches and writes that use it in database app fail",
			"copy it from the other data node", "has no dictionary de.affix, which database app uses for text search"},
		{"table space", true, []postgres.Dependency{missing(postgres.DependencyTablespace, "/srv/fast")}, "table space in /srv/fast",
			"no such directory", "mount the disk that holds /srv/fast, or rebuild the node: pgha reinit n2", "has no directory /srv/fast"},
		{"a database that is broken", true,
			[]postgres.Dependency{missing(postgres.DependencyAccess, "invalid page", "app")}, "database app",
			"connections to database app fail here: invalid page", "pgha logs postgres", "cannot open database app: invalid page"},

		{"another release, the same order", false, []postgres.Dependency{mismatch("de_DE.utf8", "2.36", "2.41")}, "order of de_DE.utf8",
			"sorted by glibc 2.36, and this host has 2.41: the collation is unchanged",
			"pgha collation refresh", ""},
		{"the same on a replica", true, []postgres.Dependency{mismatch("de_DE.utf8", "2.36", "2.41")}, "", "", "", ""},
		{"another order", false, []postgres.Dependency{mismatch("lv_LV.utf8", "2.36", "2.41")}, "order of lv_LV.utf8", "indexes miss rows",
			`pgha collation reindex 'La "den'`, "sorts lv_LV.utf8 differently"},
		{"another order on a replica, backwards, of a column", true, []postgres.Dependency{column},
			"order of lv_LV.utf8", "indexes miss rows",
			`to the same OS release, then: pgha collation reindex 'La "den'`, "sorts lv_LV.utf8 differently"},
		{"another order that no index has", false, []postgres.Dependency{unsorted}, "order of lv_LV",
			"no index depends on the collation", "pgha collation refresh", ""},
		{"releases that were not compared", true, []postgres.Dependency{mismatch("de_DE", "2.36", "2.43")},
			"order of de_DE", "may have changed", "pgha collation reindex", ""},
	} {
		got := missingDependencies("n2", postgres.DependencyReport{Dependencies: c.deps, Recovery: c.replica}, packages)
		if c.subject == "" {
			if len(got) > 0 {
				t.Errorf("%s: a false alarm: %+v", c.name, got)
			}
			continue
		}
		if len(got) != 1 {
			t.Errorf("%s: %d lacks, want one: %+v", c.name, len(got), got)
			continue
		}
		l := got[0]
		if l.What != c.subject || !strings.Contains(l.Text, c.text) || !strings.Contains(l.Mend, c.remedy) ||
			!strings.Contains(l.Fails, c.impact) || (l.Fails == "") != (c.impact == "") {
			t.Errorf("%s: %+v", c.name, l)
		}
	}
}
