//go:build full

package security

import (
	"net/http"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/clustertest"
)

// askForSecrets has the admin password and the token of monitoring systems made,
// and waits until every node knows them.
func (k *callers) askForSecrets(t *testing.T) {
	t.Helper()
	k.with = map[caller]func(*http.Request){
		password: basic(cluster.AdminUser, k.secret(t, "n1", "admin-password")),
		scraper:  token(k.secret(t, "n2", "scrape-token")),
	}
	for _, host := range hosts {
		for who, with := range k.with {
			k.await(t, host, who, with, 200)
		}
	}
}

func basic(user, secret string) func(*http.Request) {
	return func(r *http.Request) { r.SetBasicAuth(user, secret) }
}

func token(secret string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+secret) }
}

func (k *callers) secret(t *testing.T, host string, args ...string) string {
	t.Helper()
	var a api.CredentialAnswer
	clustertest.Decode(t, k.c.MustRun(t, host, append(args, "--json")...), &a)
	return a.Secret
}

// await asks for metrics until the answer is the one that is to come.
func (k *callers) await(t *testing.T, host string, who caller, with func(*http.Request), want int) {
	t.Helper()
	c, ctx := client(k.c.Lab.Dial, k.config(nobody, host)), clustertest.Within(t, clustertest.Timeout)
	for {
		status, text := ask(t, c, http.MethodGet, "https://"+k.c.Addr(host)+":8432/metrics", "", with)
		if status == want {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("%s answers %s with %d %.200s, want %d", host, who, status, text, want)
		}
	}
}

// wrongSecrets: who guesses is held up, and nobody else; a new secret ends the
// former one on every node.
func (k *callers) wrongSecrets(t *testing.T) {
	for _, host := range []string{k.node, "witness"} {
		target := "https://" + k.c.Addr(host) + ":8432/metrics"
		c := client(k.c.Lab.Dial, k.config(nobody, host))
		seen := map[int]int{}
		for i := range 40 {
			with := token("guessed-secret")
			if i%2 == 0 {
				with = basic(cluster.AdminUser, "guessed-secret")
			}
			status, text := ask(t, c, http.MethodGet, target, "", with)
			if seen[status]++; strings.Contains(text, "guessed") {
				t.Errorf("%s repeats what it was sent: %s", host, text)
			}
		}
		if seen[401] < 5 || seen[429] < 5 || seen[401]+seen[429] != 40 {
			t.Errorf("%s answers wrong secrets with %v", host, seen)
		}
		for who, with := range k.with {
			if status, text := ask(t, c, http.MethodGet, target, "", with); status != 200 {
				t.Errorf("%s holds up %s: %d %s", host, who, status, text)
			}
		}
		if status, text := ask(t, client(k.c.Lab.Dial, k.config(data, host)), http.MethodGet, target, "", token("guessed-secret")); status != 200 {
			t.Errorf("%s holds up a member: %d %s", host, status, text)
		}
		if log := k.c.MustRun(t, host, "logs", "--since", "1h"); strings.Contains(log, "guessed-secret") || !strings.Contains(log, "refused a caller") {
			t.Errorf("the log of %s says nothing of them, or too much", host)
		}
	}
	former := k.with[scraper]
	k.with[scraper] = token(k.secret(t, k.node, "scrape-token", "--new"))
	for _, host := range hosts {
		k.await(t, host, scraper, k.with[scraper], 200)
		if status, _ := ask(t, client(k.c.Lab.Dial, k.config(nobody, host)), http.MethodGet, "https://"+k.c.Addr(host)+":8432/metrics", "", former); status != 401 && status != 429 {
			t.Errorf("%s takes the former token: %d", host, status)
		}
	}
}
