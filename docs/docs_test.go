package docs

import (
	"cmp"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestAliasesResolve(t *testing.T) {
	for alias, target := range aliases() {
		if page, _, _ := strings.Cut(target, "#"); aliases()[target] != "" || aliases()[page] != "" {
			t.Fatalf("%s leads to %s, which is an alias itself", alias, target)
		}
		if slices.Contains(Topics(), alias) {
			t.Errorf("the alias %s hides the page of that name", alias)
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
		for _, name := range []string{topic, page, cmp.Or(anchor, page)} {
			if Find(name) == "" {
				t.Errorf("%s no longer resolves: add it to aliases.txt", name)
			}
		}
	}
}

// The index leads to every page; the list of symptoms leads to the pages on incidents.
func TestEveryPageIsListed(t *testing.T) {
	seen := map[string]bool{}
	for _, file := range pagePaths() {
		name, index := pageName(file), "manual"
		if seen[strings.ToLower(name)] {
			t.Errorf("two pages have the name %s", name)
		}
		seen[strings.ToLower(name)] = true
		if strings.HasPrefix(file, "incidents/") && name != "triage" {
			index = "triage"
		}
		if name != index && !strings.Contains(Find(index), "(pgha help "+name+")") {
			t.Errorf("%s does not link to %s", index, file)
		}
	}
}

func TestStandardTermsFindTheirPage(t *testing.T) {
	for term, page := range map[string]string{
		"pitr": "point-in-time-recovery", "RPO": "failures", "fencing": "fencing", "split-brain": "two-primaries", "tls": "rotate",
		"standby": "overview", "migrate": "migration", "retention": "backup-rules", "tablespace": "sandbox", "vip": "floating-ip",
		"WAL": "glossary", "notifications": "notifications",
	} {
		if got := PageOf(term); got != page {
			t.Errorf("%s leads to %q, want %q", term, got, page)
		}
	}
}

func TestSearch(t *testing.T) {
	for query, want := range map[string]string{
		"maxslewrate": "wrong-clock#limits", "How do I RESIZE the hosts?": "resize",
		"maxslewrate keepalived": "", "maxslew": "", ".*": "", "": "", "the": "",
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
		files := pathsIn(Parts[random.IntN(len(Parts))].dir)
		file := files[random.IntN(len(files))]
		words := strings.Fields(linkPattern.ReplaceAllString(readSections(file)[0].text, "$1"))
		passage := words[random.IntN(len(words)-5):][:5]
		found := false
		for _, m := range Search(passage) {
			found = found || PageOf(m.Topic) == pageName(file)
		}
		if !found {
			t.Errorf("%q does not find %s", passage, file)
		}
	}
}
