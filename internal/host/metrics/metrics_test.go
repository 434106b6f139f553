package metrics

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

var update = flag.Bool("update", false, "rewrite the table in docs/reference/metrics.md")

func scrape(t *testing.T, r *Registry) string {
	t.Helper()
	w := httptest.NewRecorder()
	r.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != http.StatusOK {
		t.Fatalf("status %d: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

func checkLines(t *testing.T, text string, lines ...string) {
	t.Helper()
	for _, want := range lines {
		if !strings.Contains("\n"+text, "\n"+want+"\n") {
			t.Errorf("no line %q in\n%s", want, text)
		}
	}
}

func TestScrapeReadsComponents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		readErr := errors.New("no netlink")
		reads := 0
		r, err := New(slog.New(slog.NewTextHandler(&log, nil)), []Component{
			{"firewall", func(_ context.Context, a *Recorder) error {
				reads++
				a.Set("pgha_firewall_packets_total", 3, "drop_api")
				if readErr == nil {
					a.SetBool("pgha_firewall_in_sync", true)
				}
				return readErr
			}},
			{"postgres", func(_ context.Context, a *Recorder) error {
				a.SetEnum("pgha_postgres_role", "replica", "primary", "replica")
				a.Set("pgha_postgres_database_size_bytes", 7, "caf\xe9")
				return nil
			}},
		}, nil)
		if err != nil {
			t.Fatal(err)
		}
		text := scrape(t, r)
		checkLines(t, text, `pgha_firewall_packets_total{rule="drop_api"} 3`,
			`# TYPE pgha_firewall_packets_total counter`, `pgha_scrape_ok{part="firewall"} 0`,
			`pgha_scrape_ok{part="postgres"} 1`, `pgha_postgres_role{role="primary"} 0`, `pgha_postgres_role{role="replica"} 1`,
			"pgha_postgres_database_size_bytes{database=\"caf\uFFFD\"} 7")
		for _, prefix := range []string{"go_goroutines ", "process_cpu_seconds_total "} {
			if !strings.Contains(text, "\n"+prefix) {
				t.Errorf("no %s", prefix)
			}
		}
		if strings.Contains(text, "in_sync") {
			t.Error("a number although it cannot be known")
		}
		scrape(t, r)
		if n := strings.Count(log.String(), "no netlink"); n != 1 {
			t.Errorf("the error was logged %d times:\n%s", n, &log)
		}
		readErr = nil
		checkLines(t, scrape(t, r), `pgha_firewall_in_sync 1`, `pgha_scrape_ok{part="firewall"} 1`)
		if reads != 3 {
			t.Errorf("asked %d times in 3 scrapes", reads)
		}
	})
}

// TestHungComponent checks that a hung Read delays no other component and is not called twice.
func TestHungComponent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int32
		release := make(chan struct{})
		r, err := New(slog.New(slog.DiscardHandler), []Component{
			{"disks", func(_ context.Context, a *Recorder) error {
				reads.Add(1)
				<-release // ignores the context
				a.Set("pgha_disk_free_bytes", 5, "data")
				return nil
			}},
			{"gate", func(_ context.Context, a *Recorder) error { a.SetBool("pgha_gate_open", true); return nil }},
		}, nil)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			text := scrape(t, r)
			checkLines(t, text, `pgha_gate_open 1`, `pgha_scrape_ok{part="disks"} 0`, `pgha_scrape_ok{part="gate"} 1`)
			if strings.Contains(text, "pgha_disk_free_bytes") {
				t.Errorf("disks are told although they hang:\n%s", text)
			}
		}
		if n := reads.Load(); n != 1 {
			t.Errorf("%d questions are out", n)
		}
		close(release)
		synctest.Wait()
		for deadline := time.Now().Add(time.Minute); !strings.Contains(scrape(t, r), `pgha_disk_free_bytes{disk="data"} 5`); {
			if time.Now().After(deadline) {
				t.Fatal("the part is not asked again")
			}
		}
	})
}

func TestUnknownMetric(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r, err := New(slog.New(slog.NewTextHandler(&log, nil)),
			[]Component{{"x", func(_ context.Context, a *Recorder) error { a.Set("pgha_unheard_of", 1); return nil }}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if text := scrape(t, r); strings.Contains(text, "unheard") || !strings.Contains(log.String(), "pgha_unheard_of") {
			t.Errorf("a metric that nothing describes was taken, or nobody is told:\n%s", &log)
		}
	})
}

type brokenPipeWriter struct{ http.ResponseWriter }

func (brokenPipeWriter) Write([]byte) (int, error) { return 0, syscall.EPIPE }

func TestClientDisconnectIsNotLogged(t *testing.T) {
	var log bytes.Buffer
	r, err := New(slog.New(slog.NewTextHandler(&log, nil)), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Handler().ServeHTTP(brokenPipeWriter{httptest.NewRecorder()},
		httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
	if log.Len() > 0 {
		t.Errorf("it fills the log: %s", log.String())
	}
}

func TestRenewals(t *testing.T) {
	h := NewRenewals()
	r, err := New(slog.New(slog.DiscardHandler), nil, h)
	if err != nil {
		t.Fatal(err)
	}
	h.Observe(RenewalOK, 3*time.Millisecond)
	h.Observe(RenewalFailed, 5*time.Second)
	checkLines(t, scrape(t, r), `pgha_gate_heartbeats_total{result="ok"} 1`, `pgha_gate_heartbeats_total{result="failed"} 1`,
		`pgha_gate_heartbeats_total{result="refused"} 0`,
		`pgha_gate_heartbeat_duration_seconds_bucket{le="0.0025"} 0`, `pgha_gate_heartbeat_duration_seconds_bucket{le="0.005"} 1`,
		`pgha_gate_heartbeat_duration_seconds_count 1`)
}

func TestFamiliesFollowConventions(t *testing.T) {
	name := regexp.MustCompile(`^pgha_[a-z]+(_[a-z]+)*$`)
	seen := map[string]bool{}
	for _, f := range Families() {
		if !name.MatchString(f.Name) || seen[f.Name] {
			t.Errorf("%s is no name, or there twice", f.Name)
		}
		seen[f.Name] = true
		if (f.Type == Counter) != strings.HasSuffix(f.Name, "_total") {
			t.Errorf("%s is a %s", f.Name, f.Type)
		}
		if !strings.HasSuffix(f.Help, ".") {
			t.Errorf("%s: the help is no sentence: %q", f.Name, f.Help)
		}
	}
}

func TestAssetsUseKnownMetrics(t *testing.T) {
	known := map[string]bool{}
	for _, f := range Families() {
		known[f.Name] = true
		if f.Type == Histogram {
			known[f.Name+"_bucket"], known[f.Name+"_sum"], known[f.Name+"_count"] = true, true, true
		}
	}
	for _, path := range []string{"../../../assets/prometheus/rules.yml", "../../../assets/grafana/dashboard.json"} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		names := regexp.MustCompile(`\bpgha_[a-z_]+`).FindAllString(string(text), -1)
		if len(names) == 0 {
			t.Errorf("%s uses no metric", path)
		}
		for _, name := range names {
			if !known[name] {
				t.Errorf("%s uses %s, which nobody tells", path, name)
			}
		}
	}
}

// TestDocumentation checks that the table in docs/reference/metrics.md matches Families.
func TestDocumentation(t *testing.T) {
	const path, begin, end = "../../../docs/reference/metrics.md", "<!-- metrics: begin -->\n", "<!-- metrics: end -->"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(page), begin)
	_, after, ok2 := strings.Cut(rest, end)
	if !ok || !ok2 {
		t.Fatalf("%s has no place for the table", path)
	}
	var table strings.Builder
	for _, part := range []struct {
		title string
		data  bool
	}{{"On every node", false}, {"On data nodes", true}} {
		fmt.Fprintf(&table, "\n## %s\n\n| metric | labels | meaning |\n|---|---|---|\n", part.title)
		for _, f := range Families() {
			if f.DataNodeOnly != part.data {
				continue
			}
			labels := ""
			for _, l := range f.Labels {
				labels += " `" + l + "`"
			}
			fmt.Fprintf(&table, "| `%s` | %s | %s |\n", f.Name, strings.TrimSpace(labels), f.Help)
		}
	}
	want := before + begin + table.String() + end + after
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if string(page) != want {
		t.Errorf("%s differs from what is served: run go test ./internal/host/metrics -update", path)
	}
}
