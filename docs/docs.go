// Package docs embeds the documentation, so that pgha can show it on the host during an incident. It imports no other pgha package.
package docs

import (
	"cmp"
	"embed"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
)

//go:embed *.md runbooks/*.md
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

// Topics lists the page names that Find accepts.
func Topics() []string {
	var out []string
	for _, file := range pagePaths() {
		out = append(out, strings.TrimSuffix(path.Base(file), ".md"))
	}
	return out
}

// HasTopic reports whether name is a page or an alias.
func HasTopic(name string) bool { return aliases()[name] != "" || slices.Contains(Topics(), name) }

// pagePaths returns the paths of all pages, runbooks last.
func pagePaths() []string {
	var out []string
	for _, dir := range []string{".", "runbooks"} {
		entries, _ := pages.ReadDir(dir) // embedded; cannot fail
		for _, e := range entries {
			if !e.IsDir() {
				out = append(out, path.Join(dir, e.Name()))
			}
		}
	}
	return out
}

// Title returns a page's first line.
func Title(topic string) string {
	title, _, _ := strings.Cut(Find(topic), "\n")
	return strings.TrimLeft(title, "# ")
}

// Find returns a page or section as text, or "" if there is none. topic is a page's path or name with an optional "#SECTION",
// a section's name, or an entry of aliases.txt. Case does not matter.
func Find(topic string) string {
	name, anchor, _ := strings.Cut(strings.ToLower(topic), "#")
	if name == "" {
		return ""
	}
	name = strings.TrimSuffix(path.Base(name), ".md")
	if target := aliases()[strings.TrimSuffix(name+"#"+anchor, "#")]; target != "" {
		return Find(target)
	}
	for _, file := range pagePaths() {
		if strings.EqualFold(name+".md", path.Base(file)) {
			return renderSection(file, anchor)
		}
	}
	if anchor == "" {
		return findSection(name)
	}
	if page := aliases()[name]; page != "" { // the page was renamed or split
		return cmp.Or(Find(page+"#"+anchor), Find(anchor), Find(page))
	}
	return ""
}

// findSection returns the first section of any page that has, or formerly had, the anchor.
func findSection(anchor string) string {
	for _, file := range pagePaths() {
		if text := renderSection(file, anchor); text != "" {
			return text
		}
	}
	for _, alias := range slices.Sorted(maps.Keys(aliases())) {
		if strings.HasSuffix(alias, "#"+anchor) {
			return Find(alias)
		}
	}
	return ""
}

// section is a heading with the text up to the next heading of any level.
type section struct {
	level               int
	title, anchor, text string
}

var notInAnchors = regexp.MustCompile(`[^\p{L}\p{N} _-]`)

// readSections splits a page at its headings.
func readSections(file string) []section {
	data, _ := pages.ReadFile(file) // listed by pagePaths; cannot fail
	var sections []section
	inCode := false
	for line := range strings.Lines(string(data)) {
		if strings.HasPrefix(line, "```") {
			inCode = !inCode
		}
		if level := len(line) - len(strings.TrimLeft(line, "#")); level > 0 && !inCode || sections == nil {
			title := strings.TrimSpace(line[level:])
			anchor := strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
			sections = append(sections, section{level: level, title: title, anchor: anchor})
		}
		sections[len(sections)-1].text += line
	}
	return sections
}

// renderSection returns a section with its subsections, or the entire page if anchor is empty.
func renderSection(file, anchor string) string {
	sections := readSections(file)
	first := slices.IndexFunc(sections, func(s section) bool { return anchor == "" || s.anchor == anchor })
	if first < 0 {
		return ""
	}
	text := sections[first].text
	for _, s := range sections[first+1:] {
		if anchor != "" && s.level <= sections[first].level {
			break
		}
		text += s.text
	}
	return linkPattern.ReplaceAllStringFunc(text, func(l string) string { return renderLink(file, l) })
}

var linkPattern = regexp.MustCompile(`\[([^\]]+)\]\(([^)\s]+)\)`)

// renderLink rewrites a Markdown link for display in a terminal.
func renderLink(file, l string) string {
	m := linkPattern.FindStringSubmatch(l)
	text, target := m[1], m[2]
	if strings.Contains(target, "://") {
		return text + " (" + target + ")"
	}
	to, section, _ := strings.Cut(target, "#")
	if to = path.Join(path.Dir(file), to); strings.HasPrefix(target, "#") {
		to = file
	}
	if !slices.Contains(pagePaths(), to) {
		return text
	}
	if section != "" {
		to += "#" + section
	}
	to = "pgha help " + strings.TrimPrefix(to, "runbooks/")
	if strings.HasSuffix(text, ".md") {
		return to
	}
	return text + " (" + to + ")"
}
