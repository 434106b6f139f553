package postgres

import (
	"slices"
	"strings"
	"testing"
	"time"
)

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
