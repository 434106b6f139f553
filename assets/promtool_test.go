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

// A scenario is a healthy cluster to which something happens after some minutes.
type scenario struct {
	name string
	// then are lines "SERIES VALUE": from then on the series has this value, grows
	// by that much each minute ("+5/min"), or is gone ("gone"). "n2 gone" takes all that the
	// node exports.
	then string
	// fire are the alerts that fire so long after, and no others.
	fire map[string][]string
}

// calm is how long all is well before something happens.
const calm = 12 * time.Minute

// pace is how often a scenario is sampled and its rules are evaluated: seldom if it
// lasts long, since each evaluation takes time. Beyond five minutes Prometheus takes
// a series for gone.
func (s scenario) pace() (every, last time.Duration, err error) {
	for after := range s.fire {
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
	Tests     []promTest `yaml:"tests"`
}

// TestRulesFire has promtool play each scenario.
func TestRulesFire(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "rules.yml"), PrometheusRules, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "check", "rules", filepath.Join(dir, "rules.yml")).CombinedOutput(); err != nil {
		t.Fatalf("promtool: %v: %s", err, out)
	}
	byName := map[string]rule{}
	for _, r := range rules(t) {
		byName[r.Alert] = r
	}
	files := map[time.Duration]*promFile{}
	fired := map[string]bool{}
	for _, s := range scenarios {
		every, last, err := s.pace()
		if err != nil {
			t.Fatal(err)
		}
		test := promTest{Name: s.name, Interval: every.String(), Series: s.series(every, last)}
		for _, after := range slices.Sorted(maps.Keys(s.fire)) {
			d, err := time.ParseDuration(after)
			if err != nil {
				t.Fatal(err)
			}
			e := promExpr{Expr: `ALERTS{alertstate="firing"}`, EvalTime: (calm + d).String(), Samples: []promSample{}}
			for _, a := range s.fire[after] {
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
				e.Samples = append(e.Samples, promSample{Labels: "ALERTS" + labelText(given), Value: 1})
				for _, used := range labelsUsed.FindAllStringSubmatch(fmt.Sprint(r.Annotations), -1) {
					if given[used[1]] == "" {
						t.Errorf("%s speaks of the label %s, which it does not have", name, used[1])
					}
				}
			}
			test.Exprs = append(test.Exprs, e)
		}
		if files[every] == nil {
			files[every] = &promFile{RuleFiles: []string{"rules.yml"}, Interval: every.String()}
		}
		files[every].Tests = append(files[every].Tests, test)
	}
	for name := range byName {
		if !fired[name] {
			t.Errorf("%s fires in no scenario", name)
		}
	}
	for every, file := range files {
		data, err := yaml.Marshal(file)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, every.String()+".yml")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command("promtool", "test", "rules", path)
		// It makes a database for each test, and waits for the disk each time; and much garbage.
		cmd.Env = append(os.Environ(), "TMPDIR=/dev/shm", "GOGC=800")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool: %v: %s", err, out)
		}
	}
}

var labelsUsed = regexp.MustCompile(`\$labels\.(\w+)`)

func labelText(labels map[string]string) string {
	var out []string
	for _, k := range slices.Sorted(maps.Keys(labels)) {
		out = append(out, fmt.Sprintf("%s=%q", k, labels[k]))
	}
	return "{" + strings.Join(out, ",") + "}"
}

// series writes the scenario's series in promtool's notation.
func (s scenario) series(step, last time.Duration) []promSeries {
	before, after := int(calm/step), int(last/step)+1

	then := seriesOf(s.then)
	var out []promSeries
	base := seriesOf(healthy)
	for _, series := range slices.Sorted(maps.Keys(base)) {
		value := base[series]
		change, ok := then[series]
		delete(then, series)
		for _, n := range []string{"n1", "n2", "witness"} {
			if then[n] == "gone" && strings.Contains(series, fmt.Sprintf("node=%q", n)) && !ok {
				change = "gone"
				if strings.HasPrefix(series, "up{") {
					change = "0"
				}
			}
		}
		out = append(out, promSeries{Series: inMain(series), Values: fmt.Sprintf("%sx%d %s", value, before-1, values(value, change, step, after))})
	}
	for _, n := range []string{"n1", "n2", "witness"} {
		delete(then, n)
	}
	for series, value := range then { // not there before
		out = append(out, promSeries{Series: inMain(series), Values: fmt.Sprintf("_x%d %s", before, values("0", value, step, after))})
	}
	return out
}

// seriesOf reads lines "SERIES VALUE". node=each stands for a line for each node,
// node=data for one for each data node.
func seriesOf(text string) map[string]string {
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

// values writes what comes after the change.
func values(was, change string, step time.Duration, n int) string {
	switch {
	case change == "":
		return fmt.Sprintf("%sx%d", was, n)
	case change == "gone":
		return fmt.Sprintf("stale _x%d", n)
	case strings.HasSuffix(change, "/min"):
		perMinute, err := strconv.ParseFloat(strings.TrimSuffix(change, "/min"), 64)
		if err != nil {
			return err.Error() // promtool refuses it
		}
		return fmt.Sprintf("%s%+gx%d", was, perMinute*step.Minutes(), n)
	default:
		return fmt.Sprintf("%sx%d", change, n)
	}
}

func inMain(series string) string { return strings.Replace(series, "{", `{cluster="main",`, 1) }
