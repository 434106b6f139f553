//go:build full

package security

import (
	"net/http"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/clustertest"
)

// createCredentials creates the admin password and the scrape token, and waits until every node accepts them.
func (s *endpointSuite) createCredentials(t *testing.T) {
	t.Helper()
	s.authenticators = map[caller]func(*http.Request){
		adminPassword: basicAuth(cluster.AdminUser, s.fetchSecret(t, "n1", "admin-password")),
		scrapeToken:   bearerAuth(s.fetchSecret(t, "n2", "scrape-token")),
	}
	for _, host := range hosts {
		for identity, authenticate := range s.authenticators {
			s.waitForMetricsStatus(t, host, identity, authenticate, 200)
		}
	}
}

func basicAuth(user, secret string) func(*http.Request) {
	return func(r *http.Request) { r.SetBasicAuth(user, secret) }
}

func bearerAuth(secret string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+secret) }
}

func (s *endpointSuite) fetchSecret(t *testing.T, host string, args ...string) string {
	t.Helper()
	var a api.CredentialAnswer
	clustertest.Decode(t, s.c.MustRun(t, host, append(args, "--json")...), &a)
	return a.Secret
}

func (s *endpointSuite) waitForMetricsStatus(t *testing.T, host string, identity caller, authenticate func(*http.Request), want int) {
	t.Helper()
	c, ctx := newHTTPClient(s.c.Lab.Dial, s.tlsConfig(anonymous, host)), clustertest.Within(t, clustertest.Timeout)
	for {
		status, text := doRequest(t, c, http.MethodGet, "https://"+s.c.Addr(host)+":8432/metrics", "", authenticate)
		if status == want {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("%s answers %s with %d %.200s, want %d", host, identity, status, text, want)
		}
	}
}

// testWrongSecrets checks that only requests with wrong secrets are rate limited, and that rotation revokes the old secret on every node.
func (s *endpointSuite) testWrongSecrets(t *testing.T) {
	for _, host := range []string{s.node, "witness"} {
		target := "https://" + s.c.Addr(host) + ":8432/metrics"
		c := newHTTPClient(s.c.Lab.Dial, s.tlsConfig(anonymous, host))
		seen := map[int]int{}
		for i := range 40 {
			authenticate := bearerAuth("guessed-secret")
			if i%2 == 0 {
				authenticate = basicAuth(cluster.AdminUser, "guessed-secret")
			}
			status, text := doRequest(t, c, http.MethodGet, target, "", authenticate)
			if seen[status]++; strings.Contains(text, "guessed") {
				t.Errorf("%s repeats what it was sent: %s", host, text)
			}
		}
		if seen[401] < 5 || seen[429] < 5 || seen[401]+seen[429] != 40 {
			t.Errorf("%s answers wrong secrets with %v", host, seen)
		}
		for identity, authenticate := range s.authenticators {
			if status, text := doRequest(t, c, http.MethodGet, target, "", authenticate); status != 200 {
				t.Errorf("%s holds up %s: %d %s", host, identity, status, text)
			}
		}
		if status, text := doRequest(t, newHTTPClient(s.c.Lab.Dial, s.tlsConfig(dataNodeCert, host)),
			http.MethodGet, target, "", bearerAuth("guessed-secret")); status != 200 {
			t.Errorf("%s holds up a member: %d %s", host, status, text)
		}
		if log := s.c.MustRun(t, host, "logs", "--since", "1h"); strings.Contains(log, "guessed-secret") ||
			!strings.Contains(log, "refused a caller") {
			t.Errorf("the log of %s says nothing of them, or too much", host)
		}
	}
	oldToken := s.authenticators[scrapeToken]
	s.authenticators[scrapeToken] = bearerAuth(s.fetchSecret(t, s.node, "scrape-token", "--new"))
	for _, host := range hosts {
		s.waitForMetricsStatus(t, host, scrapeToken, s.authenticators[scrapeToken], 200)
		if status, _ := doRequest(t, newHTTPClient(s.c.Lab.Dial, s.tlsConfig(anonymous, host)), http.MethodGet,
			"https://"+s.c.Addr(host)+":8432/metrics", "", oldToken); status != 401 && status != 429 {
			t.Errorf("%s takes the former token: %d", host, status)
		}
	}
}
