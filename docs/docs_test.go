package docs

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

func TestAliasesResolve(t *testing.T) {
	for alias, target := range aliases() {
		if page, _, _ := strings.Cut(target, "#"); aliases()[target] != "" || aliases()[page] != "" {
			t.Fatalf("%s leads to %s, which is an alias itself", alias, target)
		}
		if Find(alias) == "" {
			t.Errorf("%s leads to %s, which does not exist", alias, target)
		}
	}
}

// Exported alerts and users' notes link to the pages and sections of the released version.
func TestReleasedTopicsResolve(t *testing.T) {
	list, err := os.ReadFile("testdata/released_topics.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range strings.Fields(string(list)) {
		page, anchor, _ := strings.Cut(topic, "#")
		for _, name := range []string{topic, page, anchor} {
			if Find(name) == "" {
				t.Errorf("%s no longer resolves: add it to aliases.txt", name)
			}
		}
	}
}

func TestStandardTermsFindTheirPage(t *testing.T) {
	for term, title := range map[string]string{
		"pitr": "Point-in-time recovery", "RPO": "RTO and RPO", "fencing": "Fencing", "split-brain": "Fencing", "tls": "TLS",
		"standby": "Architecture", "migrate": "Migration", "retention": "retention", "tablespace": "tablespaces", "vip": "virtual IP",
	} {
		if got := Title(term); !strings.Contains(got, title) {
			t.Errorf("%s leads to %q, want %q", term, got, title)
		}
	}
}

func TestSearch(t *testing.T) {
	for query, want := range map[string]string{
		"maxslewrate": "failures.md#clocks", "Recovery BUNDLES": "disaster-recovery.md#the-recovery-bundle",
		"maxslewrate keepalived": "", "maxslew": "", ".*": "", "": "",
	} {
		got := ""
		if matches := Search(strings.Fields(query)); len(matches) > 0 {
			got = matches[0].Topic
		}
		if got != want {
			t.Errorf("%q finds %q, want %q", query, got, want)
		}
	}
}

func TestSearchFindsRandomPassages(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 10 {
		file := pagePaths()[random.IntN(len(pagePaths()))]
		words := strings.Fields(linkPattern.ReplaceAllString(readSections(file)[0].text, "$1"))
		passage := words[random.IntN(len(words)-5):][:5]
		found := false
		for _, m := range Search(passage) {
			found = found || Find(m.Topic) == Find(file)
		}
		if !found {
			t.Errorf("%q does not find %s", passage, file)
		}
	}
}
