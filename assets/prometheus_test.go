package assets

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// rule is an alert rule in rules.yml.
type rule struct {
	Alert       string            `yaml:"alert"`
	Expr        string            `yaml:"expr"`
	For         string            `yaml:"for"`
	Labels      map[string]string `yaml:"labels"`
	Annotations map[string]string `yaml:"annotations"`
}

func loadRules(t *testing.T) []rule {
	t.Helper()
	var file struct {
		Groups []struct {
			Rules []rule `yaml:"rules"`
		} `yaml:"groups"`
	}
	if err := yaml.Unmarshal(PrometheusRules, &file); err != nil {
		t.Fatal(err)
	}
	var all []rule
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	all = slices.DeleteFunc(all, func(r rule) bool { return r.Alert == "" }) // recording rules
	if len(all) < 25 {
		t.Fatalf("only %d rules were read", len(all))
	}
	return all
}

// TestRulesAreActionable checks that each alert tells the on-call operator how to respond.
func TestRulesAreActionable(t *testing.T) {
	for _, r := range loadRules(t) {
		for _, key := range []string{"summary", "description", "data", "action", "runbook"} {
			if strings.TrimSpace(r.Annotations[key]) == "" {
				t.Errorf("%s has no %s", r.Alert, key)
			}
		}
		severity := r.Labels["severity"]
		if severity != "critical" && severity != "warning" {
			t.Errorf("%s is %q, neither critical nor warning", r.Alert, severity)
		}
		page, anchor, _ := strings.Cut(r.Annotations["runbook"], "#")
		text, err := os.ReadFile(filepath.Join("..", filepath.FromSlash(page)))
		if err != nil {
			t.Errorf("%s: runbook: %v", r.Alert, err)
			continue
		}
		if anchor != "" && !slices.Contains(anchors(string(text)), anchor) {
			t.Errorf("%s: %s has no section #%s", r.Alert, page, anchor)
		}
	}
}

var (
	metricName  = regexp.MustCompile(`\b(pgha|etcd|process)_[a-z0-9_]+\b`)
	metricInDoc = regexp.MustCompile("(?m)^\\| `(pgha_[a-z0-9_]+)`")
)

// TestMetricsAreExported checks that the rules and the dashboard use only the metrics of the manual, whose list is generated.
func TestMetricsAreExported(t *testing.T) {
	list, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	exported := map[string]bool{}
	for _, m := range metricInDoc.FindAllStringSubmatch(string(list), -1) {
		exported[m[1]] = true
	}
	var exprs []string
	for _, r := range loadRules(t) {
		exprs = append(exprs, r.Expr)
	}
	var dashboard struct {
		Panels []struct {
			Targets []struct {
				Expr string `json:"expr"`
			} `json:"targets"`
		} `json:"panels"`
	}
	if err := json.Unmarshal(GrafanaDashboard, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		for _, q := range p.Targets {
			exprs = append(exprs, q.Expr)
		}
	}
	references := 0
	for _, e := range exprs {
		for _, name := range metricName.FindAllString(e, -1) {
			references++
			// tests/suites/operations checks the etcd and process metrics on a real cluster.
			if strings.HasPrefix(name, "pgha_") && !exported[name] && !exported[strings.TrimSuffix(name, "_bucket")] {
				t.Errorf("%s is not exported, but asked for by %s", name, e)
			}
		}
	}
	if references < 100 {
		t.Errorf("only %d names were found", references)
	}
}

var notInAnchors = regexp.MustCompile(`[^\p{L}\p{N} _-]`)

// anchors returns the link anchors of a page's headings.
func anchors(markdown string) []string {
	var out []string
	for line := range strings.Lines(markdown) {
		if title := strings.TrimLeft(line, "#"); title != line && strings.HasPrefix(title, " ") {
			title = notInAnchors.ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), "")
			out = append(out, strings.ReplaceAll(title, " ", "-"))
		}
	}
	return out
}
