package docs

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// section is a heading with the text up to the next heading of any level.
type section struct {
	level               int
	title, anchor, text string
}

var notInAnchors = regexp.MustCompile(`[^\p{L}\p{N} _-]`)

// sectionsByPage splits each page when it is first needed. Every start of pgha looks up a few sections, and a search reads all pages.
var sectionsByPage = sync.OnceValue(func() map[string]func() []section {
	all := map[string]func() []section{}
	for _, file := range pagePaths() {
		all[file] = sync.OnceValue(func() []section { return splitAtHeadings(file) })
	}
	return all
})

func readSections(file string) []section { return sectionsByPage()[file]() }

func splitAtHeadings(file string) []section {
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
	where := path.Join("docs", to) + " in the source"
	if slices.Contains(pagePaths(), to) {
		where = strings.TrimSuffix("pgha help "+pageName(to)+"#"+section, "#")
	}
	if strings.HasSuffix(text, ".md") {
		return where
	}
	return text + " (" + where + ")"
}
