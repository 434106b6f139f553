package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgha/assets"
	"pgha/internal/host/metrics"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// readMarkdownFiles returns the contents of all documents by relative path.
func readMarkdownFiles(t *testing.T) map[string]string {
	t.Helper()
	return readSourceFiles(t, ".md")
}

// readSourceFiles returns the contents of all non-test files with extension ext by relative path.
func readSourceFiles(t *testing.T, ext string) map[string]string {
	t.Helper()
	out := map[string]string{}
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (slices.Contains([]string{"bin", "dist", "tests", "testdata"}, d.Name()) ||
			strings.HasPrefix(d.Name(), ".") && path != "../..") {
			return filepath.SkipDir
		}
		if filepath.Ext(path) != ext || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		text, err := os.ReadFile(path)
		out[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

var (
	linkTargetPattern = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	headingPattern    = regexp.MustCompile(`(?m)^#+ (.+)$`)
	nonAnchorPattern  = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// hasSection reports whether page has a heading with the given anchor.
func hasSection(page, anchor string) bool {
	return slices.ContainsFunc(headingPattern.FindAllStringSubmatch(page, -1), func(h []string) bool {
		return strings.ReplaceAll(nonAnchorPattern.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == anchor
	})
}

func TestDocLinksResolve(t *testing.T) {
	all := readMarkdownFiles(t)
	for file, text := range all {
		for _, m := range linkTargetPattern.FindAllStringSubmatch(text, -1) {
			to, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(m[1], "://") {
				continue
			}
			target := file
			if to != "" {
				target = filepath.Join(filepath.Dir(file), to)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", file, err)
			} else if anchor != "" && !hasSection(all[target], anchor) {
				t.Errorf("%s: %s has no section #%s", file, to, anchor)
			}
		}
	}
}

// TestDocumentedNamesExist checks that the documented metrics, ports and paths match the code.
func TestDocumentedNamesExist(t *testing.T) {
	known := []string{"pgha_gate", "pgha_bypass", "pgha_nat",
		"pgha_contact", "pgha_admin", "pgha_pooler", "pgha_drill", "pgha_strict", "pgha_",
		patroni.MonitorUser, patroni.ProbeUser, "pgha_ldap", "pgha_kept"}
	for _, f := range metrics.Families() {
		known = append(known, f.Name)
	}
	modules, _ := assets.PatroniModules.ReadDir("launcher") // embedded files are always readable
	for _, m := range modules {
		known = append(known, strings.TrimSuffix(m.Name(), ".py"))
	}
	var code strings.Builder
	for _, ext := range []string{".go", ".tmpl", ".py"} {
		for _, text := range readSourceFiles(t, ext) {
			code.WriteString(text)
		}
	}
	source := code.String()
	metric := regexp.MustCompile(`\bpgha_[a-z_]*`)
	path := regexp.MustCompile(`/(?:var/lib|var/log|etc|run)/pgha/[\w./-]*`)
	placeholder := regexp.MustCompile(`[A-Z]|^\d+$|^[.-]?$`)
	for file, text := range readMarkdownFiles(t) {
		if strings.Contains(file, "ansible") { // Ansible variables look like metrics
			continue
		}
		for _, name := range metric.FindAllString(text, -1) {
			if !slices.Contains(known, name) {
				t.Errorf("%s names %s, which is no metric", file, name)
			}
		}
		for _, p := range path.FindAllString(text, -1) {
			for _, part := range strings.Split(strings.TrimRight(p, "./"), "/")[1:] {
				if !placeholder.MatchString(part) && !strings.Contains(source, strings.TrimSuffix(part, ".pem")) {
					t.Errorf("%s names %s, and the program no %s", file, p, part)
				}
			}
		}
	}
	p := cluster.DefaultPorts()
	requirements, err := os.ReadFile("../../docs/reference/requirements.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, port := range []uint16{p.Postgres, p.ReadWrite, p.ReadOnly, p.Patroni, p.EtcdClient, p.EtcdPeer, p.Stats, p.Health, p.API} {
		if !strings.Contains(string(requirements), "\n| "+strconv.Itoa(int(port))+" |") {
			t.Errorf("docs/reference/requirements.md has no port %d", port)
		}
	}
}
