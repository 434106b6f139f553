//go:build integration || full

package firewall

import (
	"context"
	"regexp"
	"testing"
	"time"
)

func TestApplyBoot(t *testing.T) {
	ctx := context.Background()
	boot := func(t *testing.T, f *Firewall, p Policy, want bool) {
		t.Helper()
		if written, err := f.ApplyBoot(ctx, p); err != nil || written != want {
			t.Errorf("written %v, error %v; want %v", written, err, want)
		}
	}
	for name, policy := range testPolicies() {
		t.Run(name, func(t *testing.T) {
			r, err := CompileBoot(policy)
			if err != nil {
				t.Fatal(err)
			}
			ns := newNS(t)
			if !r.IsOff() {
				nft(t, ns, r.String(), "-c", "-f", "-")
			}
			f := newFirewall(t, ns)
			boot(t, f, policy, !r.IsOff())
			if ok, err := f.InSync(ctx); !r.IsOff() && (!ok || err != nil) {
				t.Errorf("in sync %v, error %v", ok, err)
			}
			before := nft(t, ns, "", "list", "ruleset")
			boot(t, f, policy, false) // the second call is a no-op
			// A table left by the daemon takes precedence.
			mustApply(t, f, policy)
			if r.IsOff() {
				return
			}
			daemonTable := nft(t, ns, "", "list", "ruleset")
			boot(t, newFirewall(t, ns), policy, false)
			if expires := regexp.MustCompile(` expires [0-9hms]+`); expires.ReplaceAllString(daemonTable,
				"") != expires.ReplaceAllString(nft(t, ns, "", "list", "ruleset"), "") || daemonTable == before {
				t.Errorf("the daemon's table was replaced:\n%s", daemonTable)
			}
		})
	}
	t.Run("invalid", func(t *testing.T) {
		if written, err := newFirewall(t, newNS(t)).ApplyBoot(ctx, Policy{Mode: ModePorts}); written || err == nil {
			t.Error("a policy that is not valid was written")
		}
	})
	t.Run("packets", func(t *testing.T) {
		for _, mode := range []string{ModePorts, ModeHost} {
			server, client := newVethPair(t)
			startEchoServer(t, server, append(testPorts.Numbers(), 22, 8080, 9100)...)
			f := newFirewall(t, server)
			p := hostPolicy()
			p.Mode = mode
			p.Extra = append(p.Extra, mustParseRules("allow tcp/5000-6000")...)
			boot(t, f, p, true)
			open := map[uint16]bool{22: true, 9100: true, 8080: mode == ModePorts}
			for _, port := range append(testPorts.Numbers(), 22, 8080, 9100) {
				from := client4
				if port == 22 {
					from = manager4
				}
				timeout := 100 * time.Millisecond
				if open[port] {
					timeout = 30 * time.Second
				}
				if _, err := dial(t, client, from, server4, port, timeout); (err == nil) != open[port] {
					t.Errorf("%s: port %d at boot: %v", mode, port, err)
				}
			}
			// The daemon replaces it in one batch.
			mustApply(t, f, p)
			if _, err := dial(t, client, client4, server4, 5432, 30*time.Second); err != nil {
				t.Errorf("%s: port 5432 when pgha is up: %v", mode, err)
			}
		}
	})
}
