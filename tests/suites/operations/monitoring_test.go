//go:build full

package operations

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
	"pgha/tests/kit/testbed"
)

// prometheus is a Prometheus server on the client network. It uses the files from pgha monitoring export, but scrapes every 2 s
// instead of every 15 s.
type prometheus struct{ http *http.Client }

const prometheusAddr = "127.0.0.1:9090"

func (r *testRig) startPrometheus(t *testing.T) *prometheus {
	t.Helper()
	dir := t.TempDir()
	t.Log(r.MustRun(t, "n1", "monitoring", "export", "--at", dir, dir))
	scrape, err := os.ReadFile(filepath.Join(dir, "scrape-main.yml"))
	if err != nil {
		t.Fatal(err)
	}
	scrapeConfig := strings.NewReplacer("scrape_interval: 15s", "scrape_interval: 2s",
		"scrape_timeout: 10s", "scrape_timeout: 2s").Replace(string(scrape))
	config := filepath.Join(dir, "prometheus.yml")
	text := fmt.Sprintf("global: {evaluation_interval: 2s}\nrule_files: [%s/rules.yml]\n%s", dir, scrapeConfig)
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
		_ = cmd.Process.Kill() // it may have exited already
		_ = cmd.Wait()
		if text, err := os.ReadFile(log.Name()); t.Failed() && err == nil {
			t.Logf("Prometheus:\n%s", text[max(0, len(text)-4000):])
		}
		log.Close()
	})
	return &prometheus{&http.Client{Transport: &http.Transport{DialContext: r.Lab.Dial}}}
}

// series is one result of a Prometheus query, with its latest value.
type series struct {
	Metric map[string]string `json:"metric"`
	Value  [2]any            `json:"value"` // time, and the value as text
}

func (s series) String() string { return fmt.Sprintf("%v=%v", s.Metric, s.Value[1]) }

func (p *prometheus) query(t *testing.T, expr string) ([]series, error) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		"http://"+prometheusAddr+"/api/v1/query?"+url.Values{"query": {expr}}.Encode(), nil)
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

// firstPeerProbeDelay is how long a new etcd member runs before it measures the round trip to its peers (see package embedded).
const firstPeerProbeDelay = 5 * time.Minute

// awaitQuery waits until expr returns series that ok accepts.
func (p *prometheus) awaitQuery(t *testing.T, desc, expr string, ok func([]series) bool) {
	t.Helper()
	timeout := waitTimeout
	if strings.Contains(expr, "etcd_network_peer_round_trip_time") {
		timeout += firstPeerProbeDelay
	}
	err := testbed.Until(timeoutCtx(t, timeout), desc, func() error {
		found, err := p.query(t, expr)
		if err == nil && !ok(found) {
			err = fmt.Errorf("%s is %v", expr, found)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// machineLoadAlerts matches the alerts that a slow or full test machine may trigger.
const machineLoadAlerts = "PghaEtcdSlowDisk|PghaGateNearlyExpires|PghaDiskFull|PghaDiskWillFill"

// awaitHealthy waits until every node is scraped and no unexpected alert fires.
func (p *prometheus) awaitHealthy(t *testing.T) {
	t.Helper()
	p.awaitQuery(t, "all nodes to answer Prometheus",
		`up{job="pgha",cluster="main",node=~"n1|n2|witness"} == 1`, func(s []series) bool { return len(s) == 3 })
	p.awaitQuery(t, "no alert but that of a failover", `ALERTS{alertname!~"PghaFailover|`+machineLoadAlerts+`",alertstate="firing"}`,
		func(s []series) bool { return len(s) == 0 })
}

// checkDashboard runs each panel's queries, as Grafana would, and requires data.
func (p *prometheus) checkDashboard(t *testing.T) {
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
	queries := 0
	for _, panel := range d.Panels {
		for _, q := range panel.Targets {
			queries++
			p.awaitQuery(t, "data in the panel "+panel.Title, variables.Replace(q.Expr), func(s []series) bool {
				return slices.ContainsFunc(s, func(s series) bool { return s.Value[1] != "NaN" })
			})
		}
	}
	if queries < 40 {
		t.Errorf("only %d queries", queries)
	}
	for _, a := range d.Annotations.List { // results are empty between failovers
		if _, err := p.query(t, variables.Replace(a.Expr)); err != nil {
			t.Error(err)
		}
	}
}

func (p *prometheus) awaitAlert(t *testing.T, alert string) {
	t.Helper()
	p.awaitQuery(t, alert, fmt.Sprintf(`ALERTS{alertname=%q,alertstate="firing"}`, alert), func(s []series) bool { return len(s) == 1 })
}
