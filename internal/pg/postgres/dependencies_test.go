package postgres

import (
	"slices"
	"strings"
	"testing"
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

// An unscanned database is reported unless connecting to it is impossible.
func TestUnscannedDatabases(t *testing.T) {
	with := func(f Finding) map[*Check]Finding { return map[*Check]Finding{DependencyCheck: f} }
	pending, unresponsive := unscanned([]*InspectedDatabase{
		{Name: "known", Findings: with(Finding{Value: &databaseScan{}, Failures: maxScanFailures})},
		{Name: "slow", Findings: with(Finding{Failures: maxScanFailures})},
		{Name: "new"},
		{Name: "failed once", Findings: with(Finding{Failures: 1})},
		{Name: "refused", Refusal: "no such locale"},
	})
	if pending != 2 || !slices.Equal(unresponsive, []string{"slow"}) {
		t.Errorf("%d databases are pending and %q unresponsive, want 2 and slow", pending, unresponsive)
	}
}
