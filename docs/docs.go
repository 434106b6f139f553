// Package docs embeds the documentation, so that pgha can show it on the host during an incident. It imports no other pgha package.
package docs

import (
	"embed"
	"path"
	"regexp"
	"slices"
	"strings"
)

//go:embed *.md runbooks/*.md
var pages embed.FS

// Topics lists the page names that Find accepts.
func Topics() []string {
	var out []string
	for _, file := range pagePaths() {
		out = append(out, strings.TrimSuffix(path.Base(file), ".md"))
	}
	return out
}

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

// redirects maps old page and section names to their replacements. Alert rules exported by earlier versions still use the old names.
var redirects = map[string]string{
	"operators-guide":          "status",
	"checksums":                "reinit#switch-data-checksums-on",
	"lost-majority":            "recover#most-nodes-are-lost-for-good",
	"one-node-after-power-cut": "recover#after-a-power-cut-only-one-node-comes-back",
	"restored-vm":              "recover#a-vm-was-put-back-from-a-snapshot",
	"rotate-ca":                "rotate#replace-the-certificate-authority",
	"rotate-secrets":           "rotate",
	"snapshots":                "recover#snapshots-of-the-clusters-state",
	"wiped-disk":               "replace-a-vm",
	"witness-lost":             "replace-a-vm",

	"backups":                          "backups", // the page, not a section of another page
	"connecting":                       "connect",
	"failover":                         "status#the-gate",
	"pgha-init":                        "requirements#profiles-and-distances",
	"status-line-by-line":              "status",
	"troubleshooting-by-message":       "messages",
	"what-happens-when-something-dies": "failures",
}

// Title returns a page's first line.
func Title(topic string) string {
	title, _, _ := strings.Cut(Find(topic), "\n")
	return strings.TrimLeft(title, "# ")
}

// Find returns a page or section as text, or "" if there is none. topic is a page path or name with an optional "#SECTION", or
// only a section name. Old names are redirected.
func Find(topic string) string {
	name, section, _ := strings.Cut(strings.TrimPrefix(topic, "docs/"), "#")
	name = strings.TrimSuffix(name, ".md")
	if name == "" {
		return ""
	}
	for _, file := range pagePaths() {
		if bare := strings.TrimSuffix(file, ".md"); name == bare || name == path.Base(bare) {
			return renderSection(file, section)
		}
	}
	target, redirected := redirects[path.Base(name)]
	if section == "" && redirected {
		return Find(target)
	}
	if section == "" {
		section = name
	} else if !redirected {
		return ""
	}
	if moved := redirects[section]; moved != "" {
		return Find(moved)
	}
	for _, file := range pagePaths() {
		if text := renderSection(file, section); text != "" {
			return text
		}
	}
	return Find(target)
}

var notInAnchors = regexp.MustCompile(`[^\p{L}\p{N} _-]`)

// renderSection returns a section with its subsections, or the entire page if section is empty.
func renderSection(file, section string) string {
	data, _ := pages.ReadFile(file) // listed by pagePaths; cannot fail
	var out strings.Builder
	depth, fenced := 0, false // depth is the section's heading level, once found
	for line := range strings.Lines(string(data)) {
		if strings.HasPrefix(line, "```") {
			fenced = !fenced
		}
		title := strings.TrimLeft(line, "#")
		if level := len(line) - len(title); level > 0 && !fenced {
			if depth > 0 && level <= depth {
				break
			}
			anchor := notInAnchors.ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), "")
			if depth == 0 && strings.ReplaceAll(anchor, " ", "-") == section {
				depth = level
			}
		}
		if depth > 0 || section == "" {
			out.WriteString(line)
		}
	}
	return linkPattern.ReplaceAllStringFunc(out.String(), func(l string) string { return renderLink(file, l) })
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
