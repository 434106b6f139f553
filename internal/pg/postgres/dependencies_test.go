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

func TestIsNewerVersion(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{{"1.10", "1.9", true}, {"1.9", "1.10", false}, {"1.1", "1.1", false}, {"1.1.1", "1.1", true},
		{"2.0", "", false}, {"1.0dev", "0.9", true}, {"x", "1", false}} {
		if got := isNewerVersion(c.a, c.b); got != c.want {
			t.Errorf("newer(%q, %q) is %t", c.a, c.b, got)
		}
	}
}

// All new databases come first, because they may have missing dependencies. The rest are rescanned in batches.
func TestDueDatabases(t *testing.T) {
	var all []database
	for i := range uint32(3 * maxRescansPerPass) {
		all = append(all, database{OID: i, AllowConn: i > 0})
	}
	s, now := NewDependencyScanner(ReaderConfig{}), time.Now()
	s.cache[4711] = &databaseScan{} // was dropped
	if got := len(s.dueDatabases(all, &hostChecker{})); got != len(all)-1 || len(s.cache) > 0 {
		t.Errorf("of %d new ones, one of them closed, it looks at %d, and knows %d", len(all), got, len(s.cache))
	}
	for _, d := range all[2:] {
		s.cache[d.OID] = &databaseScan{at: now.Add(-time.Duration(d.OID) * time.Minute)}
	}
	s.cache[59].due = now.Add(time.Hour)
	if got := s.dueDatabases(all, &hostChecker{}); len(got) != maxRescansPerPass || got[0].OID != 1 || got[1].OID != 58 {
		t.Errorf("it looks at %+v", got)
	}
}

// An unscanned database is reported unless connecting to it is impossible.
func TestUnscannedDatabases(t *testing.T) {
	s := NewDependencyScanner(ReaderConfig{})
	s.cache[1], s.cache[2], s.cache[4] = &databaseScan{}, &databaseScan{failures: maxScanFailures}, &databaseScan{failures: 1}
	pending, unresponsive := s.unscanned([]database{
		{OID: 1, Name: "known", AllowConn: true}, {OID: 2, Name: "slow", AllowConn: true},
		{OID: 3, Name: "new", AllowConn: true}, {OID: 4, Name: "newer", AllowConn: true},
		{OID: 5, Name: "closed"}, {OID: 6, Name: "far", AllowConn: true, Collate: "xx"},
	}, &hostChecker{files: map[string]bool{"locale xx": false}})
	if pending != 2 || !slices.Equal(unresponsive, []string{"slow"}) {
		t.Errorf("nobody has looked at %d, and %q are silent", pending, unresponsive)
	}
}
