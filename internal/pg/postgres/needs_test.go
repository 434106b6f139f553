package postgres

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestLibraryPaths(t *testing.T) {
	for _, c := range []struct {
		file, path string
		major      int
		want       string
	}{
		{"$libdir/pg_trgm", "$libdir", 15, "/l/pg_trgm /l/pg_trgm.so"},
		{"/opt/x.so", "$libdir", 15, "/opt/x.so /opt/x.so.so"},
		{"pg_cron", "$libdir:/opt/pg", 15, "/l/pg_cron /l/pg_cron.so /opt/pg/pg_cron /opt/pg/pg_cron.so"},
		{"$libdir/pg_cron", "/opt/pg:$libdir", 18, "/opt/pg/pg_cron /opt/pg/pg_cron.so /l/pg_cron /l/pg_cron.so"},
		{"$libdir/plugins/x", "$libdir", 18, "/l/plugins/x /l/plugins/x.so"},
	} {
		if got := strings.Join(libraryPaths(c.file, "/l", c.path, c.major), " "); got != c.want {
			t.Errorf("%s in %s of %d: %s, want %s", c.file, c.path, c.major, got, c.want)
		}
	}
}

func TestCheckPreload(t *testing.T) {
	libdir := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(libdir, "plugins", "dir"), 0o755))
	for _, name := range []string{"there.so", "plugins/local.so"} {
		must(t, os.WriteFile(filepath.Join(libdir, name), nil, 0o600))
	}
	for _, c := range []struct{ parameter, value, want string }{
		{"session_preload_libraries", "", ""},
		{"session_preload_libraries", `there, "$libdir/there.so"`, ""},
		{"session_preload_libraries", "there, lost", `could not access file "lost": No such file or directory`},
		{"session_preload_libraries", "plugins", `could not access file "plugins"`},
		{"local_preload_libraries", "local, $libdir/plugins/local", ""},
		{"local_preload_libraries", "there", `could not access file "$libdir/plugins/there"`},
		{"local_preload_libraries", "$libdir/there", `access to library "$libdir/there" is not allowed`},
	} {
		err := CheckPreload(c.parameter, c.value, libdir, "$libdir", 15)
		if (err != nil) != (c.want != "") || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s=%s: %v, want %q", c.parameter, c.value, err, c.want)
		}
	}
}

func TestDictionaryFiles(t *testing.T) {
	for _, c := range []struct {
		options   string
		thesaurus bool
		want      string
	}{
		{"language = 'danish', stopwords = 'danish'", false, "danish.stop"},
		{"dictfile = 'de_de', afffile = 'de', stopwords = 7", false, "de_de.dict de.affix 7.stop"},
		{"synonyms = 'own', casesensitive = 'true'", false, "own.syn"},
		{"dictfile = 'own', dictionary = 'english_stem'", true, "own.ths"},
		{"rules = 'unaccent'", false, "unaccent.rules"},
		{"accept = 'false'", false, ""},
	} {
		if got := strings.Join(dictionaryFiles(c.options, c.thesaurus), " "); got != c.want {
			t.Errorf("%s: %s, want %s", c.options, got, c.want)
		}
	}
}

func TestNewer(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{{"1.10", "1.9", true}, {"1.9", "1.10", false}, {"1.1", "1.1", false}, {"1.1.1", "1.1", true}, {"2.0", "", false}, {"1.0dev", "0.9", true}, {"x", "1", false}} {
		if got := newer(c.a, c.b); got != c.want {
			t.Errorf("newer(%q, %q) is %t", c.a, c.b, got)
		}
	}
}

// TestSurveyTurn: what nobody has seen yet may lack something, so all of that comes
// first; then a few at a time.
func TestSurveyTurn(t *testing.T) {
	var all []database
	for i := range uint32(3 * needsAtOnce) {
		all = append(all, database{OID: i, Open: i > 0})
	}
	s, now := NewSurveyor(ReaderConfig{}), time.Now()
	s.known[4711] = &databaseNeeds{} // was dropped
	if got := len(s.turn(all, &hostNeeds{})); got != len(all)-1 || len(s.known) > 0 {
		t.Errorf("of %d new ones, one of them closed, it looks at %d, and knows %d", len(all), got, len(s.known))
	}
	for _, d := range all[2:] {
		s.known[d.OID] = &databaseNeeds{at: now.Add(-time.Duration(d.OID) * time.Minute)}
	}
	s.known[59].due = now.Add(time.Hour)
	if got := s.turn(all, &hostNeeds{}); len(got) != needsAtOnce || got[0].OID != 1 || got[1].OID != 58 {
		t.Errorf("it looks at %+v", got)
	}
}

// TestSurveyMissed: what is not known of a database is told, unless nobody can open it.
func TestSurveyMissed(t *testing.T) {
	s := NewSurveyor(ReaderConfig{})
	s.known[1], s.known[2], s.known[4] = &databaseNeeds{}, &databaseNeeds{vain: needsTries}, &databaseNeeds{vain: 1}
	unseen, silent := s.missed([]database{
		{OID: 1, Name: "known", Open: true}, {OID: 2, Name: "slow", Open: true}, {OID: 3, Name: "new", Open: true}, {OID: 4, Name: "newer", Open: true},
		{OID: 5, Name: "closed"}, {OID: 6, Name: "far", Open: true, Collate: "xx"},
	}, &hostNeeds{files: map[string]bool{"locale xx": false}})
	if unseen != 2 || !slices.Equal(silent, []string{"slow"}) {
		t.Errorf("nobody has looked at %d, and %q are silent", unseen, silent)
	}
}
