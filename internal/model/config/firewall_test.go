package config

import (
	"slices"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
)

func TestIsLockoutSafe(t *testing.T) {
	type fw = cluster.Firewall
	host := fw{Mode: FirewallHost, Managers: parsePrefixes("10.0.0.0/16"), Rules: []string{"allow tcp/1"}}
	with := func(change func(f *fw)) fw {
		f := host
		f.Rules = slices.Clone(f.Rules)
		change(&f)
		return f
	}
	ports := func(rules ...string) fw { return fw{Mode: FirewallPorts, Rules: rules} }
	hostOf := func(rules ...string) fw { return fw{Mode: FirewallHost, Rules: rules} }
	const allowRule, denyRule = "allow tcp/20-30 from 10.0.0.5/32", "deny tcp/22 from 10.0.0.0/8"
	for _, c := range []struct {
		name      string
		old, next fw
		want      bool
	}{
		{"nothing", host, host, true},
		{"off", host, with(func(f *fw) { f.Mode, f.Rules = FirewallOff, []string{"deny tcp/2"} }), true},
		{"host", fw{Mode: FirewallPorts}, fw{Mode: FirewallHost}, false},
		{"ports of off", fw{Mode: FirewallOff}, fw{Mode: FirewallPorts}, true},
		{"ports of off, with a deny that counts from now on", fw{Mode: FirewallOff, Rules: []string{"deny tcp/2"}},
			fw{Mode: FirewallPorts, Rules: []string{"deny tcp/2"}}, false},
		{"more managers", host, with(func(f *fw) { f.Managers = parsePrefixes("10.0.0.0/16", "10.1.0.0/16") }), true},
		{"a larger network", host, with(func(f *fw) { f.Managers = parsePrefixes("10.0.0.0/8") }), true},
		{"a smaller network", host, with(func(f *fw) { f.Managers = parsePrefixes("10.0.0.0/24") }), false},
		{"other managers", host, with(func(f *fw) { f.Managers = parsePrefixes("10.1.0.0/16") }), false},
		{"everybody", host, with(func(f *fw) { f.Managers = nil }), true},
		{"no longer everybody", with(func(f *fw) { f.Managers = nil }), host, false},
		{"one more allow", host, with(func(f *fw) { f.Rules = append(f.Rules, "allow tcp/2") }), true},
		{"one allow less", host, with(func(f *fw) { f.Rules = nil }), false},
		{"a deny", host, with(func(f *fw) { f.Rules = append(f.Rules, "deny tcp/2") }), false},
		{"no deny any more", with(func(f *fw) { f.Rules = append(f.Rules, "deny tcp/2") }), host, true},
		{"the log", host, with(func(f *fw) { f.Log = "off" }), true},
		{"an allow less that a deny would shut, in ports", ports(allowRule, denyRule), ports(denyRule), false},
		{"an allow less, in ports without a deny", ports(allowRule), ports(), true},
		{"a deny before an allow, in ports", ports(allowRule, denyRule), ports(denyRule, allowRule), false},
		{"a deny before an allow, in host", hostOf(allowRule, denyRule), hostOf(denyRule, allowRule), false},
		{"allows in another order, in host", hostOf(allowRule, "allow tcp/1"), hostOf("allow tcp/1", allowRule), true},
		{"one more allow beside a deny", ports(allowRule, denyRule), ports("allow tcp/1", allowRule, "allow tcp/2", denyRule), true},
		{"a deny less of two", ports(denyRule, allowRule, "deny tcp/2"), ports(denyRule, allowRule), true},
		{"a deny of off, which stays", fw{Mode: FirewallOff}, ports(denyRule), false},
		{"ports of host with the same rules", hostOf(allowRule, denyRule), ports(allowRule, denyRule), true},
	} {
		if got := IsLockoutSafe(c.old, c.next); got != c.want {
			t.Errorf("%s: only opens %v, want %v", c.name, got, c.want)
		}
	}
}

func TestFirewallSettings(t *testing.T) {
	s := cluster.Settings{Profile: "fast", ClientNets: parsePrefixes("10.0.0.0/8")}
	for _, step := range []struct {
		node    string
		c       Change
		want    string // the difference
		wantErr string
	}{
		{"", Change{Key: KeyFirewallMode, Value: "host"}, "firewall.mode: ports -> host", ""},
		{"n2", Change{Key: KeyFirewallMode, Value: "off"}, "firewall.mode on n2: (not set) -> off", ""},
		{"", Change{Key: KeyFirewallManagers, Value: "10.1.0.0/16, fd00::1"},
			"firewall.managers: (not set) -> 10.1.0.0/16, fd00::1/128", ""},
		{"", Change{Key: KeyFirewallRules, Value: "allow  tcp/9100 from 10.0.0.1/32,10.2.0.0/16;deny udp/5", Op: ChangeAdd},
			"firewall.rules: (not set) -> allow tcp/9100 from 10.0.0.1, 10.2.0.0/16; deny udp/5", ""},
		{"n1", Change{Key: KeyFirewallRules, Value: "allow tcp/7", Op: ChangeAdd}, "firewall.rules on n1: (not set) -> allow tcp/7", ""},
		{"", Change{Key: KeyFirewallRules, Value: "deny  udp/5", Op: ChangeRemove},
			"firewall.rules: allow tcp/9100 from 10.0.0.1, 10.2.0.0/16; deny udp/5 -> allow tcp/9100 from 10.0.0.1, 10.2.0.0/16", ""},
		{"", Change{Key: KeyFirewallLog, Value: "off"}, "firewall.log: on -> off", ""},
		{"", Change{Key: KeyFirewallLog, Value: "on"}, "firewall.log: off -> on", ""},
		{"", Change{Key: KeyFirewallLog, Value: "loud"}, "", "on or off"},
		{"", Change{Key: KeyFirewallMode, Value: "shut"}, "", "use one of ports, host, off"},
		{"n1", Change{Key: KeyFirewallManagers, Value: "10.0.0.1/8"}, "", "did you mean 10.0.0.0/8"},
		{"", Change{Key: KeyFirewallRules, Value: "allow tcp/70000"}, "", "out of range"},
		{"n1", Change{Key: "firewall.moed", Value: "off"}, "", "did you mean firewall.mode"},
	} {
		next, err := Apply(s, step.node, []Change{step.c})
		if step.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), step.wantErr) {
				t.Errorf("%+v: %v, want %q", step.c, err, step.wantErr)
			}
			continue
		}
		if err != nil {
			t.Fatalf("%+v: %v", step.c, err)
		}
		diff := Compare(s, next)
		if len(diff) != 1 || diff[0].String() != step.want {
			t.Errorf("%+v changes %v, want %q", step.c, diff, step.want)
		}
		if err := next.Validate(); err != nil {
			t.Error(err)
		}
		s = next
	}
	// The settings survive a round trip through the editor document.
	again, err := ParseDocument(s, FormatDocument(s, nil))
	if err != nil {
		t.Fatal(err)
	}
	if diff := Compare(s, again); len(diff) > 0 {
		t.Errorf("the document changes %v:\n%s", diff, FormatDocument(s, nil))
	}
	firewalls := FirewallsOf(s)
	want := cluster.Firewall{Mode: FirewallHost, Managers: s.Firewall.Managers,
		Rules: []string{"allow tcp/9100 from 10.0.0.1, 10.2.0.0/16", "allow tcp/7"}}
	if got := firewalls.ForNode("n1", ""); !sameJSON(got, want) {
		t.Errorf("on n1 holds %+v", got)
	}
	if got := firewalls.ForNode("n2", "").Mode; got != FirewallOff {
		t.Errorf("on n2 holds %s", got)
	}
	if got := firewalls.ForNode("n1", FirewallOff).Mode; got != FirewallOff {
		t.Errorf("the node's file does not go first: %s", got)
	}
	if got := (Firewalls{}).ForNode("n1", FirewallPorts).Mode; got != FirewallPorts {
		t.Errorf("the default is %s", got)
	}
	if back := FirewallsOf(firewalls.ApplyTo(cluster.Settings{Profile: "wide",
		Nodes: map[string]cluster.NodeSettings{"n9": {Firewall: cluster.Firewall{Mode: "off"}}}})); !sameJSON(back,
		firewalls) {
		t.Errorf("%+v becomes %+v", firewalls, back)
	}
}

func TestCheckLockoutRisk(t *testing.T) {
	old := cluster.Settings{Nodes: map[string]cluster.NodeSettings{"n2": {Firewall: cluster.Firewall{Mode: FirewallOff}}}}
	host := old
	host.Firewall.Mode = FirewallHost
	nodes := []string{"n1", "n2", "witness"}
	if err := CheckLockoutRisk(old, host, nodes); err == nil || !strings.Contains(err.Error(), "the firewall of n1") {
		t.Errorf("host without a trial: %v", err)
	}
	if err := CheckLockoutRisk(old, host, []string{"n2"}); err != nil {
		t.Errorf("it changes nothing on n2: %v", err)
	}
	if err := CheckLockoutRisk(host, old, nodes); err != nil {
		t.Errorf("back: %v", err)
	}
}
