// Package docs embeds the documentation, so that pgha can show it on the host during an incident. It imports no other pgha package.
package docs

import (
	"embed"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
)

//go:embed manual.md start/*.md incidents/*.md guides/*.md reference/*.md design/*.md
var pages embed.FS

//go:embed aliases.txt
var aliasFile string

// aliases maps search terms and former names to topics.
var aliases = sync.OnceValue(func() map[string]string {
	targets := map[string]string{}
	for line := range strings.Lines(aliasFile) {
		if target, names, ok := strings.Cut(line, ":"); ok && line[0] != '#' {
			for _, name := range strings.Fields(names) {
				targets[name] = target
			}
		}
	}
	return targets
})

// Part is a directory of the manual. Each is written for other readers.
type Part struct {
	Title string
	dir   string
}

// The design pages are for reviewers. They stay in the binary because released topics lead there.
const designDir = "design"

// Parts lists the parts that users read.
var Parts = []Part{{"Start", "start"}, {"Incidents", "incidents"}, {"Guides", "guides"}, {"Reference", "reference"}}

// Topics returns the names of the part's pages.
func (p Part) Topics() []string { return pageNames(pathsIn(p.dir)) }

// Topics returns the names of all pages.
func Topics() []string { return pageNames(pagePaths()) }

func pageNames(files []string) (names []string) {
	for _, file := range files {
		names = append(names, pageName(file))
	}
	return names
}

func pageName(file string) string { return strings.TrimSuffix(path.Base(file), ".md") }

func pathsIn(dir string) []string {
	files, _ := fs.Glob(pages, path.Join(dir, "*.md")) // the pattern is valid
	return files
}

// pagePaths returns the paths of all pages, in the order in which a section's name is looked up.
var pagePaths = sync.OnceValue(func() (files []string) {
	for _, part := range Parts {
		files = append(files, pathsIn(part.dir)...)
	}
	return slices.Concat(files, pathsIn("."), pathsIn(designDir))
})

// HasTopic reports whether name is a page or an alias.
func HasTopic(name string) bool { return aliases()[name] != "" || slices.Contains(Topics(), name) }

// Title returns the first heading of a page or section.
func Title(topic string) string {
	title, _, _ := strings.Cut(Find(topic), "\n")
	return strings.TrimLeft(title, "# ")
}

// Find returns a page or section as Markdown without links, or "" if there is none. topic is a page's path or name with an optional
// "#SECTION", a section's name, or an entry of aliases.txt. Case does not matter.
func Find(topic string) string {
	if at, found := locate(topic); found {
		return renderSection(at.file, at.anchor)
	}
	return ""
}

// PageOf returns the name of the page to which [Find] leads, or "".
func PageOf(topic string) string {
	if at, found := locate(topic); found {
		return pageName(at.file)
	}
	return ""
}

// location is a page, or with an anchor one of its sections.
type location struct{ file, anchor string }

func (l location) exists() bool {
	return l.anchor == "" || slices.ContainsFunc(readSections(l.file), func(s section) bool { return s.anchor == l.anchor })
}

func locate(topic string) (at location, found bool) {
	name, anchor, _ := strings.Cut(strings.ToLower(topic), "#")
	if name == "" {
		return at, false
	}
	name = pageName(name)
	if target := aliases()[strings.TrimSuffix(name+"#"+anchor, "#")]; target != "" {
		return locate(target)
	}
	for _, file := range pagePaths() {
		if strings.EqualFold(name, pageName(file)) {
			at = location{file, anchor}
			return at, at.exists()
		}
	}
	if anchor == "" {
		return locateSection(name)
	}
	if page := aliases()[name]; page != "" { // the page was renamed or split
		for _, candidate := range []string{page + "#" + anchor, anchor, page} {
			if at, found = locate(candidate); found {
				break
			}
		}
	}
	return at, found
}

// locateSection finds the first section of any page that has, or formerly had, the anchor.
func locateSection(anchor string) (at location, found bool) {
	for _, file := range pagePaths() {
		if at = (location{file, anchor}); at.exists() {
			return at, true
		}
	}
	for _, alias := range slices.Sorted(maps.Keys(aliases())) {
		if strings.HasSuffix(alias, "#"+anchor) {
			return locate(alias)
		}
	}
	return at, false
}
