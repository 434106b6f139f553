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

	"pgha/internal/host/metrics"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// pages are the texts of all documents, by their paths from here.
func pages(t *testing.T) map[string]string {
	t.Helper()
	return sources(t, ".md")
}

// sources reads all files of a kind, without tests.
func sources(t *testing.T, ext string) map[string]string {
	t.Helper()
	out := map[string]string{}
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (slices.Contains([]string{"bin", "dist", "tests", "testdata"}, d.Name()) || strings.HasPrefix(d.Name(), ".") && path != "../..") {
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
	linkTarget = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading    = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notAnchor  = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// hasSection says whether a page has the anchor that a link names.
func hasSection(page, anchor string) bool {
	return slices.ContainsFunc(heading.FindAllStringSubmatch(page, -1), func(h []string) bool {
		return strings.ReplaceAll(notAnchor.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == anchor
	})
}

// Each link of a document leads to a file and a section that are there.
func TestLinks(t *testing.T) {
	all := pages(t)
	for file, text := range all {
		for _, m := range linkTarget.FindAllStringSubmatch(text, -1) {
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

// Metrics, ports and paths that a document names are the program's.
func TestNamed(t *testing.T) {
	known := []string{"pgha_gate", "pgha_contact", "pgha_admin", "pgha_pooler", "pgha_", patroni.MonitorUser}
	for _, f := range metrics.Families() {
		known = append(known, f.Name)
	}
	var code strings.Builder
	for _, ext := range []string{".go", ".tmpl", ".py"} {
		for _, text := range sources(t, ext) {
			code.WriteString(text)
		}
	}
	program := code.String()
	metric := regexp.MustCompile(`\bpgha_[a-z_]*`)
	path := regexp.MustCompile(`/(?:var/lib|var/log|etc|run)/pgha/[\w./-]*`)
	placeholder := regexp.MustCompile(`[A-Z]|^\d+$|^[.-]?$`)
	for file, text := range pages(t) {
		if strings.Contains(file, "ansible") { // its variables look like metrics
			continue
		}
		for _, name := range metric.FindAllString(text, -1) {
			if !slices.Contains(known, name) {
				t.Errorf("%s names %s, which is no metric", file, name)
			}
		}
		for _, p := range path.FindAllString(text, -1) {
			for _, part := range strings.Split(strings.TrimRight(p, "./"), "/")[1:] {
				if !placeholder.MatchString(part) && !strings.Contains(program, strings.TrimSuffix(part, ".pem")) {
					t.Errorf("%s names %s, and the program no %s", file, p, part)
				}
			}
		}
	}
	p := cluster.DefaultPorts()
	requirements, err := os.ReadFile("../../docs/requirements.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, port := range []uint16{p.Postgres, p.ReadWrite, p.ReadOnly, p.Patroni, p.EtcdClient, p.EtcdPeer, p.Stats, p.Health, p.API} {
		if !strings.Contains(string(requirements), "\n| "+strconv.Itoa(int(port))+" |") {
			t.Errorf("docs/requirements.md has no port %d", port)
		}
	}
}
