//go:build full

package bootstrap

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/host/metrics"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// samples maps each series of a scrape (name and labels) to its value.
type samples map[string]float64

// scraper fetches node metrics as a monitoring system would.
type scraper struct {
	c     *threeNodeCluster
	http  *http.Client
	token string
}

func (c *threeNodeCluster) newScraper(t *testing.T) *scraper {
	t.Helper()
	out, err := c.Pgha(timeoutCtx(t, stepTimeout), "n1", "scrape-token", "--json")
	if err != nil {
		t.Fatal(err)
	}
	var a api.CredentialAnswer
	if err := json.Unmarshal([]byte(out), &a); err != nil {
		t.Fatal(err)
	}
	pool, err := c.CA("n1")
	if err != nil {
		t.Fatal(err)
	}
	return &scraper{c: c, token: a.Secret, http: &http.Client{
		Timeout:   time.Minute,
		Transport: &http.Transport{DialContext: c.Lab.Dial, TLSClientConfig: &tls.Config{RootCAs: pool}, DisableKeepAlives: true},
	}}
}

func (s *scraper) scrape(ctx context.Context, host string) (samples, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+s.c.Addr(host)+":8432/metrics", nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+s.token)
	resp, err := s.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s: %.300s (%w)", host, resp.Status, text, err)
	}
	out := samples{}
	for line := range strings.Lines(string(text)) {
		i := strings.LastIndexByte(line, ' ')
		if line[0] == '#' || i < 0 {
			continue
		}
		if out[line[:i]], err = strconv.ParseFloat(strings.TrimSpace(line[i:]), 64); err != nil {
			return nil, fmt.Errorf("%s answers %q: %w", host, line, err)
		}
	}
	return out, nil
}

// awaitSamples scrapes host until check passes.
func (s *scraper) awaitSamples(t *testing.T, host, desc string, check func(samples) error) {
	t.Helper()
	ctx := timeoutCtx(t, stepTimeout)
	err := testbed.Until(ctx, desc+" on "+host, func() error {
		n, err := s.scrape(ctx, host)
		if err != nil {
			return err
		}
		return check(n)
	})
	if err != nil {
		t.Error(err)
	}
}

func (s samples) checkValues(want samples) error {
	for name, v := range want {
		if got, ok := s[name]; !ok || got != v {
			return fmt.Errorf("%s is %v (there: %v), want %v", name, got, ok, v)
		}
	}
	return nil
}

// checkComplete returns an error that lists the missing metric families. It skips backup metrics, which appear only after the
// first backup.
func (s samples) checkComplete(witness bool, except ...string) error {
	var missing []string
	for _, f := range metrics.Families() {
		if f.DataNodeOnly && witness || strings.HasPrefix(f.Name, "pgha_backup_") || f.Name == "pgha_site_lag_seconds" ||
			strings.Contains(strings.Join(except, " ")+" ", f.Name+" ") {
			continue
		}
		found := f.Name == "pgha_conditions" || f.Name == "pgha_host_event_seconds" // a healthy cluster has none
		for name := range s {
			rest, ok := strings.CutPrefix(name, f.Name)
			found = found || ok && (rest == "" || rest[0] == '{' || f.Type == metrics.Histogram && rest == "_count")
		}
		if !found {
			missing = append(missing, f.Name)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("there is no %s", strings.Join(missing, ", "))
	}
	return nil
}

// testMetrics checks that metrics are accurate, and are still served while PostgreSQL hangs.
func (c *threeNodeCluster) testMetrics(t *testing.T) {
	s := c.newScraper(t)
	leader := c.AwaitHealthy(t).Leader
	replica := map[string]string{"n1": "n2", "n2": "n1"}[leader]
	w := c.startWriter(t, "n1", "n2")
	c.AwaitCommit(t, w)
	for _, h := range clusterHosts {
		want := samples{
			`pgha_cluster_health{state="healthy"}`: 1, `pgha_cluster_health{state="no_leader"}`: 0, "pgha_cluster_survives_node_loss": 1,
			"pgha_cluster_promise_holds": 1, fmt.Sprintf("pgha_cluster_leader{member=%q}", leader): 1,
			fmt.Sprintf("pgha_cluster_leader{member=%q}", replica): 0,
			`pgha_member_up{member="witness"}`:                     1, "pgha_etcd_has_leader": 1, "pgha_etcd_voters": 3,
			"pgha_etcd_voters_up": 3, "pgha_etcd_quorum_margin": 1, "pgha_problems": 0,
		}
		// No failover has happened and no data has been moved aside yet. A replica may have no standby.
		missing := []string{"pgha_failover_phase_seconds", "pgha_failover_last_timestamp_seconds", "pgha_old_data", "pgha_kept_data"}
		if h != "witness" {
			oneIfHost := func(x string) float64 { return map[bool]float64{true: 1}[h == x] }
			for name, v := range map[string]float64{
				"pgha_gate_open": 1, "pgha_gate_owner": oneIfHost(leader), `pgha_postgres_role{role="primary"}`: oneIfHost(leader),
				`pgha_postgres_role{role="replica"}`: oneIfHost(replica),
				"pgha_postgres_scrape_ok":            1, "pgha_postgres_timeline": 1, "pgha_proxy_up": 1,
				fmt.Sprintf("pgha_proxy_server_up{proxy=\"rw\",server=%q}", leader):  1,
				fmt.Sprintf("pgha_proxy_server_up{proxy=\"rw\",server=%q}", replica): 0,
				`pgha_child_up{child="patroni"}`:                                     1, "pgha_gate_fencings_total": 0,
			} {
				want[name] = v
			}
		}
		if h != leader {
			missing = append(missing, "pgha_postgres_standby_lag_bytes", "pgha_postgres_slot_active", "pgha_postgres_slot_retained_bytes")
		}
		s.awaitSamples(t, h, "true metrics", func(n samples) error {
			for name, v := range n {
				if strings.HasPrefix(name, "pgha_scrape_ok") && v != 1 {
					return fmt.Errorf("%s is %v", name, v)
				}
			}
			if n["etcd_disk_wal_fsync_duration_seconds_count"] == 0 || n["process_resident_memory_bytes"] == 0 {
				return fmt.Errorf("etcd's metrics are missing, or those of the process")
			}
			if err := n.checkValues(want); err != nil {
				return err
			}
			return n.checkComplete(h == "witness", missing...)
		})
	}
	before, err := s.scrape(timeoutCtx(t, stepTimeout), leader)
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitCommit(t, w)
	s.awaitSamples(t, leader, "more commits and heartbeats", func(n samples) error {
		for _, name := range []string{"pgha_postgres_commits_total",
			`pgha_gate_heartbeats_total{result="ok"}`, "pgha_postgres_wal_position_bytes"} {
			if n[name] <= before[name] {
				return fmt.Errorf("%s was %v and is %v", name, before[name], n[name])
			}
		}
		return nil
	})
	c.checkMetricsDuringHang(t, s, replica)
}

// checkMetricsDuringHang freezes all PostgreSQL processes, so that connections are accepted but never answered.
func (c *threeNodeCluster) checkMetricsDuringHang(t *testing.T, s *scraper, host string) {
	isPostgres := func(p lab.Proc) bool { return p.Comm == "postgres" }
	if _, err := c.Host(host).SignalAll(isPostgres, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	resume := func() {
		if _, err := c.Host(host).SignalAll(isPostgres, syscall.SIGCONT); err != nil {
			t.Error(err)
		}
	}
	defer resume() // in case the test fails early
	s.awaitSamples(t, host, "metrics without those of PostgreSQL", func(n samples) error {
		for name := range n {
			if strings.HasPrefix(name, "pgha_postgres_connections") {
				return fmt.Errorf("%s is told by a PostgreSQL that is stopped", name)
			}
		}
		return n.checkValues(samples{"pgha_postgres_scrape_ok": 0, `pgha_scrape_ok{part="gate"}`: 1,
			`pgha_scrape_ok{part="cluster"}`: 1, `pgha_child_up{child="haproxy"}`: 1})
	})
	resume()
	s.awaitSamples(t, host, "metrics of PostgreSQL", func(n samples) error {
		return n.checkValues(samples{"pgha_postgres_scrape_ok": 1, "pgha_postgres_up": 1})
	})
}
