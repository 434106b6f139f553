//go:build full

package assets

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
)

// A scenario is a healthy cluster whose metrics change after the warmup.
type scenario struct {
	name string
	// changes holds "SERIES VALUE" lines. VALUE is a constant, a growth rate ("+5/min") or "gone". "n2 gone" removes all series
	// of that node.
	changes string
	// wantAlerts maps the time since the change to the exact set of firing alerts.
	wantAlerts map[string][]string
}

// warmup is the healthy period before the change.
const warmup = 12 * time.Minute

// timing returns the sampling and evaluation interval, and the time of the last check. Long scenarios use a longer interval to
// run faster, but below the five minutes after which a series is stale.
func (s scenario) timing() (interval, last time.Duration, err error) {
	for after := range s.wantAlerts {
		d, err := time.ParseDuration(after)
		if err != nil {
			return 0, 0, fmt.Errorf("%s: %w", s.name, err)
		}
		last = max(last, d)
	}
	switch {
	case last <= 3*time.Minute:
		return 15 * time.Second, last, nil
	case last <= time.Hour:
		return time.Minute, last, nil
	default:
		return 4 * time.Minute, last, nil
	}
}

type promSeries struct {
	Series string `yaml:"series"`
	Values string `yaml:"values"`
}

type promSample struct {
	Labels string  `yaml:"labels"`
	Value  float64 `yaml:"value"`
}

type promExpr struct {
	Expr     string       `yaml:"expr"`
	EvalTime string       `yaml:"eval_time"`
	Samples  []promSample `yaml:"exp_samples"`
}

type promTest struct {
	Name     string       `yaml:"name"`
	Interval string       `yaml:"interval"`
	Series   []promSeries `yaml:"input_series"`
	Exprs    []promExpr   `yaml:"promql_expr_test"`
}

type promFile struct {
	RuleFiles []string   `yaml:"rule_files"`
	Interval  string     `yaml:"evaluation_interval"`
	Order     []string   `yaml:"group_eval_order"`
	Tests     []promTest `yaml:"tests"`
}

// TestRulesFire runs each scenario in promtool.
func TestRulesFire(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "rules.yml"), PrometheusRules, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "check", "rules", filepath.Join(dir, "rules.yml")).CombinedOutput(); err != nil {
		t.Fatalf("promtool: %v: %s", err, out)
	}
	byName := map[string]rule{}
	for _, r := range loadRules(t) {
		byName[r.Alert] = r
	}
	var groups []string // promtool's default order is random, which would delay some alerts by one interval
	for _, match := range regexp.MustCompile(`- name: (.*)`).FindAllStringSubmatch(string(PrometheusRules), -1) {
		groups = append(groups, match[1])
	}
	files := map[time.Duration]*promFile{}
	fired := map[string]bool{}
	for _, s := range scenarios {
		interval, last, err := s.timing()
		if err != nil {
			t.Fatal(err)
		}
		test := promTest{Name: s.name, Interval: interval.String(), Series: s.series(interval, last)}
		for _, after := range slices.Sorted(maps.Keys(s.wantAlerts)) {
			d, err := time.ParseDuration(after)
			if err != nil {
				t.Fatal(err)
			}
			e := promExpr{Expr: `ALERTS{alertstate="firing"}`, EvalTime: (warmup + d).String(), Samples: []promSample{}}
			for _, a := range s.wantAlerts[after] {
				name, labels, _ := strings.Cut(a, " ")
				r, ok := byName[name]
				if !ok {
					t.Fatalf("%s: there is no rule %s", s.name, name)
				}
				fired[name] = true
				given := map[string]string{"alertname": name, "alertstate": "firing", "severity": r.Labels["severity"]}
				for _, l := range strings.Fields(labels) {
					k, v, _ := strings.Cut(l, "=")
					given[k] = v
				}
				if name != "PghaNotScraped" {
					given["cluster"] = "main"
				}
				e.Samples = append(e.Samples, promSample{Labels: "ALERTS" + formatLabels(given), Value: 1})
				for _, used := range labelRefPattern.FindAllStringSubmatch(fmt.Sprint(r.Annotations), -1) {
					if given[used[1]] == "" {
						t.Errorf("%s speaks of the label %s, which it does not have", name, used[1])
					}
				}
			}
			test.Exprs = append(test.Exprs, e)
		}
		if files[interval] == nil {
			files[interval] = &promFile{RuleFiles: []string{"rules.yml"}, Interval: interval.String(), Order: groups}
		}
		files[interval].Tests = append(files[interval].Tests, test)
	}
	for name := range byName {
		if !fired[name] {
			t.Errorf("%s fires in no scenario", name)
		}
	}
	for interval, file := range files {
		data, err := yaml.Marshal(file)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, interval.String()+".yml")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command("promtool", "test", "rules", path)
		// promtool creates and syncs a database per test, and allocates heavily.
		cmd.Env = append(os.Environ(), "TMPDIR=/dev/shm", "GOGC=800")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool: %v: %s", err, out)
		}
	}
}

var labelRefPattern = regexp.MustCompile(`\$labels\.(\w+)`)

func formatLabels(labels map[string]string) string {
	var out []string
	for _, k := range slices.Sorted(maps.Keys(labels)) {
		out = append(out, fmt.Sprintf("%s=%q", k, labels[k]))
	}
	return "{" + strings.Join(out, ",") + "}"
}

// series returns the scenario's series in promtool's notation.
func (s scenario) series(step, last time.Duration) []promSeries {
	before, after := int(warmup/step), int(last/step)+1

	changes := parseSeries(s.changes)
	var out []promSeries
	base := parseSeries(healthySeries)
	for _, series := range slices.Sorted(maps.Keys(base)) {
		value := base[series]
		change, ok := changes[series]
		delete(changes, series)
		for _, n := range []string{"n1", "n2", "witness"} {
			if changes[n] == "gone" && strings.Contains(series, fmt.Sprintf("node=%q", n)) && !ok {
				change = "gone"
				if strings.HasPrefix(series, "up{") {
					change = "0"
				}
			}
		}
		out = append(out, promSeries{Series: withClusterLabel(series),
			Values: fmt.Sprintf("%sx%d %s", value, before-1, valuesAfterChange(value, change, step, after))})
	}
	for _, n := range []string{"n1", "n2", "witness"} {
		delete(changes, n)
	}
	for series, value := range changes { // new series
		out = append(out, promSeries{Series: withClusterLabel(series),
			Values: fmt.Sprintf("_x%d %s", before, valuesAfterChange("0", value, step, after))})
	}
	return out
}

// parseSeries parses "SERIES VALUE" lines. node=each expands to all nodes, and node=data to the data nodes.
func parseSeries(text string) map[string]string {
	out := map[string]string{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		i := strings.LastIndexByte(line, ' ')
		if i < 0 {
			continue
		}
		nodes, group := []string{""}, ""
		switch {
		case strings.Contains(line, "node=each"):
			nodes, group = []string{"n1", "n2", "witness"}, "node=each"
		case strings.Contains(line, "node=data"):
			nodes, group = []string{"n1", "n2"}, "node=data"
		}
		for _, n := range nodes {
			out[expand(line[:i], group, n)] = line[i+1:]
		}
	}
	return out
}

func expand(series, group, node string) string {
	if group == "" {
		return series
	}
	return strings.Replace(series, group, fmt.Sprintf("node=%q", node), 1)
}

func valuesAfterChange(initial, change string, step time.Duration, n int) string {
	switch {
	case change == "":
		return fmt.Sprintf("%sx%d", initial, n)
	case change == "gone":
		return fmt.Sprintf("stale _x%d", n)
	case strings.HasSuffix(change, "/min"):
		perMinute, err := strconv.ParseFloat(strings.TrimSuffix(change, "/min"), 64)
		if err != nil {
			return err.Error() // promtool refuses it
		}
		return fmt.Sprintf("%s%+gx%d", initial, perMinute*step.Minutes(), n)
	default:
		return fmt.Sprintf("%sx%d", change, n)
	}
}

func withClusterLabel(series string) string {
	return strings.Replace(series, "{", `{cluster="main",`, 1)
}
