package clustertest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/lab/testbed"
)

// Joins makes a host a node with a token.
func (r *Cluster) Joins(t *testing.T, host, token string, args ...string) {
	t.Helper()
	if _, err := r.Join(Within(t, Wait), host, token, args...); err != nil {
		t.Fatal(err)
	}
}

// Token runs a command that prints one as JSON, with which a host can join.
func (r *Cluster) Token(t *testing.T, host string, args ...string) string {
	t.Helper()
	var a api.TokenAnswer
	if err := json.Unmarshal([]byte(r.Do(t, host, args...)), &a); err != nil {
		t.Fatal(err)
	}
	return a.Token
}

// KnowsRemoved waits until a host knows that it was removed, serves nothing, and says so
// after a restart too.
func (r *Cluster) KnowsRemoved(t *testing.T, host string, words ...string) {
	t.Helper()
	said := func(when string) {
		err := testbed.Until(Within(t, Wait), host+" to say that it was removed, "+when, func() error {
			out, err := r.Host(host).Command(Within(t, Wait), r.bin, "status").CombinedOutput()
			if err == nil {
				return fmt.Errorf("pgha status has succeeded: %s", out)
			}
			for _, word := range append([]string{"this node was removed from cluster", "pgha reset, then pgha join TOKEN"}, words...) {
				if !strings.Contains(string(out), word) {
					return fmt.Errorf("no %q in %s", word, out)
				}
			}
			if code := r.ExitCode(t, host, "status"); code != int(api.Unknown) {
				return fmt.Errorf("pgha status has exit status %d", code)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, port := range []string{"5432", "5433", "5442", "2380"} {
			err := testbed.Until(Within(t, Wait), host+" to serve nothing on port "+port, func() error {
				out, err := r.Host(host).Run(Within(t, Wait), "ss", "-Hltn", "( sport = :"+port+" )")
				if err == nil && strings.TrimSpace(out) != "" {
					err = fmt.Errorf("%s listens: %s", host, out)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	said("at first")
	if err := r.Kill(host); err != nil {
		t.Fatal(err)
	}
	if err := r.Run(Within(t, Wait), host); err != nil {
		t.Fatal(err)
	}
	r.Await(t, host, "the daemon to answer", func(s api.Status) bool { return s.SeenBy != "" })
	said("after a restart")
}
