//go:build full

package security

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/daemon"
	"pgha/internal/model/pki"
	"pgha/tests/kit/clustertest"
)

// sendBadMemberRequests sends malformed requests to every endpoint as an authorized member, then concurrent requests while a peer
// is unreachable. The daemon must answer all of them and leak neither secrets nor goroutines.
func sendBadMemberRequests(t *testing.T, c *clustertest.Cluster) {
	const target = "n1"
	pool, err := c.CA(target)
	if err != nil {
		t.Fatal(err)
	}
	member := loadKeyPair(t, clustertest.PKI(c.Bed, "n2"), pki.RoleNode)
	cfg := &tls.Config{RootCAs: pool, ServerName: target, Certificates: []tls.Certificate{member}}
	http1 := newHTTPClient(c.Host("n2").Dial, cfg)
	base := "https://" + c.Addr(target) + ":8432"
	before := countGoroutines(t, http1, base)
	waitClosed := startNonReadingClients(t, c, target, cfg)

	secrets := clustertest.LoadSecrets(t, c.Bed, target)
	for _, pattern := range daemon.Endpoints() {
		method, path, _ := strings.Cut(pattern, " ")
		if !strings.HasPrefix(path, "/v1/") || pattern == "POST /v1/certificates" { // ignores the body and has side effects
			continue
		}
		path = strings.Replace(path, "{task}", "restart", 1)
		for description, r := range map[string]struct {
			body   string
			modify func(*http.Request)
		}{
			"a body that is too long":   {`{"` + strings.Repeat("a", 2<<20), nil},
			"a list":                    {"[1]", nil},
			"a text":                    {`"x"`, nil},
			"levels without an end":     {strings.Repeat("[", 100000), nil},
			"a header that is too long": {"[", func(r *http.Request) { r.Header.Set("X", strings.Repeat("a", 1<<20)) }},
			"a name of another host":    {"[", func(r *http.Request) { r.Host = "../../" + strings.Repeat("a", 1000) }},
			"a query that is none": {"[",
				func(r *http.Request) { r.URL.RawQuery = "limit=-1&since=%ff&;=%00&sha256=" + strings.Repeat("f", 64) }},
		} {
			status, text := doRequest(t, http1, method, base+path, r.body, r.modify)
			if status >= 500 && status != http.StatusServiceUnavailable || status == 0 { // 0 is a failure other than a rejection
				t.Errorf("%s with %s: %d %.300s", pattern, description, status, text)
			}
			if status >= 400 && len(text) > 4096 {
				t.Errorf("%s with %s: an error of %d bytes", pattern, description, len(text))
			}
			for name, secret := range secrets {
				if strings.Contains(text, string(secret)) {
					t.Errorf("%s with %s shows %s", pattern, description, name)
				}
			}
		}
	}

	// Status requests must finish even while the witness is unreachable.
	for _, h := range []string{"n1", "n2"} {
		if err := c.Lab.Cut(h, "witness"); err != nil {
			t.Fatal(err)
		}
	}
	c.AwaitStatus(t, target, "the witness to be missed", func(s api.Status) bool { return s.Health != api.Healthy })
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for _, path := range []string{"/v1/status", "/v1/node", "/metrics", "/v1/status"} {
				if status, text := doRequest(t, http1, http.MethodGet, base+path, "", nil); status != http.StatusOK {
					t.Errorf("%s without the witness: %d %.300s", path, status, text)
				}
			}
		})
	}
	wg.Wait()
	for _, h := range []string{"n1", "n2"} {
		if err := c.Lab.Heal(h, "witness"); err != nil {
			t.Fatal(err)
		}
	}
	c.AwaitHealthy(t)

	// Neither the non-reading clients nor the requests above may leak goroutines.
	waitClosed()
	ctx := clustertest.Within(t, clustertest.Timeout)
	for {
		current := countGoroutines(t, http1, base)
		if current <= before+25 {
			t.Logf("%d goroutines before, %d after", before, current)
			break
		}
		select {
		case <-ctx.Done():
			t.Fatalf("the daemon has %d goroutines, %d before", current, before)
		case <-time.After(time.Second):
		}
	}
}

// startNonReadingClients pipelines requests for large responses and never reads. waitClosed blocks until the daemon has closed
// these connections, which takes a minute.
func startNonReadingClients(t *testing.T, c *clustertest.Cluster, target string, cfg *tls.Config) (waitClosed func()) {
	t.Helper()
	var token api.CredentialAnswer
	clustertest.Decode(t, c.MustRun(t, target, "scrape-token", "--json"), &token)
	cfg = cfg.Clone()
	cfg.Certificates = nil
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			conn, err := c.Lab.Dial(t.Context(), "tcp", c.Addr(target)+":8432")
			if err != nil {
				t.Error(err)
				return
			}
			defer func() { _ = conn.Close() }()
			s := tls.Client(conn, cfg)
			_ = s.SetWriteDeadline(time.Now().Add(2 * time.Minute))
			request := fmt.Sprintf("GET /metrics HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer %s\r\n\r\n", token.Secret)
			for range 20000 { // enough to fill the send buffers too
				if _, err := io.WriteString(s, request); err != nil {
					return // the daemon closed the connection, as expected
				}
			}
			t.Error("a client that reads nothing goes on asking")
		})
	}
	return wg.Wait
}

// countGoroutines returns the daemon's go_goroutines metric.
func countGoroutines(t *testing.T, c *http.Client, base string) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if value, ok := strings.CutPrefix(lines.Text(), "go_goroutines "); ok {
			n, err := strconv.Atoi(value)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
	}
	t.Fatal("the metrics do not tell the daemon's goroutines")
	return 0
}
