//go:build full

package day2

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/assets"
	"pgha/internal/lab/testbed"
)

// prometheus is one that runs where clients are, with what pgha monitoring export
// has written, and asks each two seconds instead of each 15.
type prometheus struct{ http *http.Client }

const prometheusAddr = "127.0.0.1:9090"

// prometheus starts a Prometheus that ends with the lab.
func (r *rig) prometheus(t *testing.T) *prometheus {
	t.Helper()
	dir := t.TempDir()
	t.Log(r.MustRun(t, "n1", "monitoring", "export", "--at", dir, dir))
	scrape, err := os.ReadFile(filepath.Join(dir, "scrape-main.yml"))
	if err != nil {
		t.Fatal(err)
	}
	often := strings.NewReplacer("scrape_interval: 15s", "scrape_interval: 2s", "scrape_timeout: 10s", "scrape_timeout: 2s").Replace(string(scrape))
	config := filepath.Join(dir, "prometheus.yml")
	text := fmt.Sprintf("global: {evaluation_interval: 2s}\nrule_files: [%s/rules.yml]\n%s", dir, often)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := r.Lab.Command(t.Context(), "prometheus", "--config.file="+config, "--storage.tsdb.path="+filepath.Join(dir, "data"),
		"--web.listen-address="+prometheusAddr)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it has ended already, or ends now
		_ = cmd.Wait()
		if text, err := os.ReadFile(log.Name()); t.Failed() && err == nil {
			t.Logf("Prometheus:\n%s", text[max(0, len(text)-4000):])
		}
		log.Close()
	})
	return &prometheus{&http.Client{Transport: &http.Transport{DialContext: r.Lab.Dial}}}
}

// series is what Prometheus answers to a query: a series with its last value.
type series struct {
	Metric map[string]string `json:"metric"`
	Value  [2]any            `json:"value"` // time, and the value as text
}

func (s series) String() string { return fmt.Sprintf("%v=%v", s.Metric, s.Value[1]) }

func (p *prometheus) ask(t *testing.T, expr string) ([]series, error) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+prometheusAddr+"/api/v1/query?"+url.Values{"query": {expr}}.Encode(), nil)
	if err != nil {
		return nil, err
	}
	resp, err := p.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	var answer struct {
		Status string `json:"status"`
		Data   struct {
			Result []series `json:"result"`
		} `json:"data"`
	}
	if err := json.Unmarshal(body, &answer); err != nil || answer.Status != "success" {
		return nil, fmt.Errorf("%s: %s", resp.Status, body)
	}
	return answer.Data.Result, nil
}

// firstPeerProbe is how long a new etcd member runs before it measures the round trip to its peers (embedded/probes.go).
const firstPeerProbe = 5 * time.Minute

// answers waits until an expression returns series that ok accepts.
func (p *prometheus) answers(t *testing.T, what, expr string, ok func([]series) bool) {
	t.Helper()
	limit := wait
	if strings.Contains(expr, "etcd_network_peer_round_trip_time") {
		limit += firstPeerProbe
	}
	err := testbed.Until(within(t, limit), what, func() error {
		found, err := p.ask(t, expr)
		if err == nil && !ok(found) {
			err = fmt.Errorf("%s is %v", expr, found)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// slow are alerts that a slow or full machine under the tests may cause.
const slow = "PghaEtcdSlowDisk|PghaGateNearlyExpires|PghaDiskFull|PghaDiskWillFill"

// sees waits until every node answers and no alert fires.
func (p *prometheus) sees(t *testing.T) {
	t.Helper()
	p.answers(t, "all nodes to answer Prometheus", `up{job="pgha",cluster="main",node=~"n1|n2|witness"} == 1`, func(s []series) bool { return len(s) == 3 })
	p.answers(t, "no alert but that of a failover", `ALERTS{alertname!~"PghaFailover|`+slow+`",alertstate="firing"}`, func(s []series) bool { return len(s) == 0 })
}

// fillsDashboard runs the query of each panel, as Grafana would.
func (p *prometheus) fillsDashboard(t *testing.T) {
	t.Helper()
	var d struct {
		Panels []struct {
			Title   string `json:"title"`
			Targets []struct {
				Expr string `json:"expr"`
			} `json:"targets"`
		} `json:"panels"`
		Annotations struct {
			List []struct {
				Expr string `json:"expr"`
			} `json:"list"`
		} `json:"annotations"`
	}
	if err := json.Unmarshal(assets.GrafanaDashboard, &d); err != nil {
		t.Fatal(err)
	}
	variables := strings.NewReplacer("$cluster", "main", "$node", ".*", "$__rate_interval", "20s")
	asked := 0
	for _, panel := range d.Panels {
		for _, q := range panel.Targets {
			asked++
			p.answers(t, "data in the panel "+panel.Title, variables.Replace(q.Expr), func(s []series) bool {
				return slices.ContainsFunc(s, func(s series) bool { return s.Value[1] != "NaN" })
			})
		}
	}
	if asked < 40 {
		t.Errorf("only %d queries", asked)
	}
	for _, a := range d.Annotations.List { // between failovers there are none
		if _, err := p.ask(t, variables.Replace(a.Expr)); err != nil {
			t.Error(err)
		}
	}
}

// tells waits for an alert.
func (p *prometheus) tells(t *testing.T, alert string) {
	t.Helper()
	p.answers(t, alert, fmt.Sprintf(`ALERTS{alertname=%q,alertstate="firing"}`, alert), func(s []series) bool { return len(s) == 1 })
}
