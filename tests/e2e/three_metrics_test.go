//go:build full

package e2e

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
	"pgha/internal/lab"
	"pgha/internal/lab/testbed"
)

// numbers are a scrape: what stands before a value, and the value.
type numbers map[string]float64

// scraper asks nodes for their metrics as a monitoring system does.
type scraper struct {
	c     *trio
	http  *http.Client
	token string
}

func (c *trio) scraper(t *testing.T) *scraper {
	t.Helper()
	out, err := c.Pgha(within(t, trioWait), "n1", "scrape-token", "--json")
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

func (s *scraper) scrape(ctx context.Context, host string) (numbers, error) {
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
	out := numbers{}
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

// until scrapes a host until its numbers are as they should be.
func (s *scraper) until(t *testing.T, host, what string, check func(numbers) error) {
	t.Helper()
	ctx := within(t, trioWait)
	err := testbed.Until(ctx, what+" on "+host, func() error {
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

// are fails unless the numbers are the wanted ones.
func (n numbers) are(want numbers) error {
	for name, v := range want {
		if got, ok := n[name]; !ok || got != v {
			return fmt.Errorf("%s is %v (there: %v), want %v", name, got, ok, v)
		}
	}
	return nil
}

// lacks names the metrics that a node should have and has not. Those of backups come with
// the first.
func (n numbers) lacks(witness bool, not ...string) error {
	var missing []string
	for _, f := range metrics.Families() {
		if f.DataNodeOnly && witness || strings.HasPrefix(f.Name, "pgha_backup_") || strings.Contains(strings.Join(not, " ")+" ", f.Name+" ") {
			continue
		}
		found := f.Name == "pgha_conditions" // a healthy cluster has none
		for name := range n {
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

// metrics: what the nodes tell is so, and comes also while PostgreSQL hangs.
func (c *trio) metrics(t *testing.T) {
	s := c.scraper(t)
	leader := c.AwaitHealthy(t).Leader
	replica := map[string]string{"n1": "n2", "n2": "n1"}[leader]
	w := c.writer(t, "n1", "n2")
	c.AwaitCommit(t, w)
	for _, h := range trioHosts {
		want := numbers{
			`pgha_cluster_health{state="healthy"}`: 1, `pgha_cluster_health{state="no_leader"}`: 0, "pgha_cluster_survives_node_loss": 1,
			"pgha_cluster_promise_holds": 1, fmt.Sprintf("pgha_cluster_leader{member=%q}", leader): 1, fmt.Sprintf("pgha_cluster_leader{member=%q}", replica): 0,
			`pgha_member_up{member="witness"}`: 1, "pgha_etcd_has_leader": 1, "pgha_etcd_voters": 3, "pgha_etcd_voters_up": 3, "pgha_etcd_quorum_margin": 1, "pgha_problems": 0,
		}
		// Nothing has failed over yet or been moved aside, and a replica need have no standby.
		missing := []string{"pgha_failover_phase_seconds", "pgha_failover_last_timestamp_seconds", "pgha_old_data"}
		if h != "witness" {
			is := func(x string) float64 { return map[bool]float64{true: 1}[h == x] }
			for name, v := range map[string]float64{
				"pgha_gate_open": 1, "pgha_gate_owner": is(leader), `pgha_postgres_role{role="primary"}`: is(leader), `pgha_postgres_role{role="replica"}`: is(replica),
				"pgha_postgres_scrape_ok": 1, "pgha_postgres_timeline": 1, "pgha_proxy_up": 1, fmt.Sprintf("pgha_proxy_server_up{proxy=\"rw\",server=%q}", leader): 1,
				fmt.Sprintf("pgha_proxy_server_up{proxy=\"rw\",server=%q}", replica): 0, `pgha_child_up{child="patroni"}`: 1, "pgha_gate_fencings_total": 0,
			} {
				want[name] = v
			}
		}
		if h != leader {
			missing = append(missing, "pgha_postgres_standby_lag_bytes", "pgha_postgres_slot_active", "pgha_postgres_slot_retained_bytes")
		}
		s.until(t, h, "true metrics", func(n numbers) error {
			for name, v := range n {
				if strings.HasPrefix(name, "pgha_scrape_ok") && v != 1 {
					return fmt.Errorf("%s is %v", name, v)
				}
			}
			if n["etcd_disk_wal_fsync_duration_seconds_count"] == 0 || n["process_resident_memory_bytes"] == 0 {
				return fmt.Errorf("etcd's metrics are missing, or those of the process")
			}
			if err := n.are(want); err != nil {
				return err
			}
			return n.lacks(h == "witness", missing...)
		})
	}
	before, err := s.scrape(within(t, trioWait), leader)
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitCommit(t, w)
	s.until(t, leader, "more commits and heartbeats", func(n numbers) error {
		for _, name := range []string{"pgha_postgres_commits_total", `pgha_gate_heartbeats_total{result="ok"}`, "pgha_postgres_wal_position_bytes"} {
			if n[name] <= before[name] {
				return fmt.Errorf("%s was %v and is %v", name, before[name], n[name])
			}
		}
		return nil
	})
	c.postgresHangs(t, s, replica)
}

// postgresHangs stops all of a PostgreSQL: it takes connections then, and answers
// nothing.
func (c *trio) postgresHangs(t *testing.T, s *scraper, host string) {
	isPostgres := func(p lab.Proc) bool { return p.Comm == "postgres" }
	if _, err := c.Host(host).SignalAll(isPostgres, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	resume := func() {
		if _, err := c.Host(host).SignalAll(isPostgres, syscall.SIGCONT); err != nil {
			t.Error(err)
		}
	}
	defer resume() // also if the test ends here
	s.until(t, host, "metrics without those of PostgreSQL", func(n numbers) error {
		for name := range n {
			if strings.HasPrefix(name, "pgha_postgres_connections") {
				return fmt.Errorf("%s is told by a PostgreSQL that is stopped", name)
			}
		}
		return n.are(numbers{"pgha_postgres_scrape_ok": 0, `pgha_scrape_ok{part="gate"}`: 1, `pgha_scrape_ok{part="cluster"}`: 1, `pgha_child_up{child="haproxy"}`: 1})
	})
	resume()
	s.until(t, host, "metrics of PostgreSQL", func(n numbers) error { return n.are(numbers{"pgha_postgres_scrape_ok": 1, "pgha_postgres_up": 1}) })
}
