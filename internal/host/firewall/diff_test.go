package firewall

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestDiff(t *testing.T) {
	base := testPolicies()["members"]
	with := func(change func(*Policy)) Policy {
		p := base
		change(&p)
		return p
	}
	tests := map[string]struct {
		from, to Policy
		want     []string
	}{
		"nothing": {base, with(func(p *Policy) { p.Members = addrs("10.0.0.11", "10.0.0.12", "10.0.0.13") }), nil},
		"client": {
			with(func(p *Policy) { p.Clients = prefixes("10.1.0.0/16") }), with(func(p *Policy) { p.Clients = prefixes("10.2.0.0/16") }),
			[]string{"- set clients4: 10.1.0.0/16", "+ set clients4: 10.2.0.0/16"},
		},
		"rule": {
			with(func(p *Policy) { p.Extra = mustParseRules("allow tcp/80 # one") }),
			with(func(p *Policy) { p.Extra = mustParseRules("allow tcp/80 # two", "deny tcp/81 from 192.0.2.7") }),
			[]string{
				"+ set extra2_4: 192.0.2.7",
				`+ chain input: ip saddr @extra2_4 tcp dport 81 tcp flags & (fin | syn | rst | ack) == syn counter name "drop_denied" drop`,
			},
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if d := cmp.Diff(tc.want, Diff(tc.from, tc.to)); d != "" {
				t.Errorf("-want +got:\n%s", d)
			}
			var reversed []string
			for _, line := range Diff(tc.to, tc.from) {
				reversed = append(reversed, map[byte]string{'+': "-", '-': "+"}[line[0]]+line[1:])
			}
			slices.Sort(reversed)
			if d := cmp.Diff(slices.Sorted(slices.Values(tc.want)), reversed); d != "" {
				t.Errorf("the way back: -want +got:\n%s", d)
			}
		})
	}
	t.Run("mode", func(t *testing.T) {
		to := with(func(p *Policy) { p.Mode, p.SSH = ModeHost, []uint16{22} })
		got := strings.Join(Diff(base, to), "\n")
		for _, want := range []string{
			"+ set ssh_ports: 22", "+ set pick_up: tcp for 15m0s", "- chain input: policy accept", "+ chain input: policy drop",
			"+ chain input: ct state established,related accept", `+ chain input: counter name "drop_host" drop`,
		} {
			if !strings.Contains("\n"+got+"\n", "\n"+want+"\n") {
				t.Errorf("%q is not in\n%s", want, got)
			}
		}
		if strings.Contains(got, "ours") {
			t.Errorf("rules that stay are listed:\n%s", got)
		}
	})
	t.Run("off", func(t *testing.T) {
		off := Policy{Mode: ModeOff}
		r, err := Compile(base)
		if err != nil {
			t.Fatal(err)
		}
		for sign, got := range map[string][]string{"+ ": Diff(off, base), "- ": Diff(base, off)} {
			if want := len(r.setLines()) + len(r.ruleLines()); len(got) != want ||
				strings.Count("\n"+strings.Join(got, "\n"), "\n"+sign) != want {
				t.Errorf("%d lines with %q wanted:\n%s", want, sign, strings.Join(got, "\n"))
			}
		}
	})
}
