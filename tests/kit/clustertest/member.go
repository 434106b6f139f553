package clustertest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/testbed"
)

// MustJoin joins host to the cluster with a token.
func (c *Cluster) MustJoin(t *testing.T, host, token string, args ...string) {
	t.Helper()
	if _, err := c.Join(Within(t, Timeout), host, token, args...); err != nil {
		t.Fatal(err)
	}
}

// JoinToken runs a pgha command that prints a join token as JSON, and returns the token.
func (c *Cluster) JoinToken(t *testing.T, host string, args ...string) string {
	t.Helper()
	var a api.TokenAnswer
	if err := json.Unmarshal([]byte(c.MustRun(t, host, args...)), &a); err != nil {
		t.Fatal(err)
	}
	return a.Token
}

// AwaitRemoved waits until a host reports its removal and has closed its ports, then checks the same after a restart.
func (c *Cluster) AwaitRemoved(t *testing.T, host string, wants ...string) {
	t.Helper()
	check := func(when string) {
		err := testbed.Until(Within(t, Timeout), host+" to say that it was removed, "+when, func() error {
			out, err := c.Host(host).Command(Within(t, Timeout), c.bin, "status").CombinedOutput()
			if err == nil {
				return fmt.Errorf("pgha status has succeeded: %s", out)
			}
			for _, want := range append([]string{"this node was removed from cluster", "pgha reset, then pgha join TOKEN"}, wants...) {
				if !strings.Contains(string(out), want) {
					return fmt.Errorf("no %q in %s", want, out)
				}
			}
			if code := c.ExitCode(t, host, "status"); code != int(api.Unknown) {
				return fmt.Errorf("pgha status has exit status %d", code)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, port := range []string{"5432", "5433", "5442", "2380"} {
			err := testbed.Until(Within(t, Timeout), host+" to serve nothing on port "+port, func() error {
				out, err := c.Host(host).Run(Within(t, Timeout), "ss", "-Hltn", "( sport = :"+port+" )")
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
	check("at first")
	if err := c.Kill(host); err != nil {
		t.Fatal(err)
	}
	if err := c.Run(Within(t, Timeout), host); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, host, "the daemon to answer", func(s api.Status) bool { return s.SeenBy != "" })
	check("after a restart")
}

// JoinSite adds a host behind the link, whose round-trip time becomes rtt, and joins the host to a site.
// issuer creates the token. Pass --witness in tokenArgs for a witness.
func (c *Cluster) JoinSite(t *testing.T, issuer, host, site string, rtt time.Duration, tokenArgs ...string) {
	t.Helper()
	Must(t, c.AddHosts(Within(t, Timeout), host))
	Must(t, c.Lab.SetRemote(rtt, host))
	token := c.JoinToken(t, issuer, append([]string{"token", "create", "--json", "--site", site}, tokenArgs...)...)
	c.MustJoin(t, host, token, tokenArgs...)
}
