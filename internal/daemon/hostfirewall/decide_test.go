package hostfirewall

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

// newObservation describes a node whose mode changes from ports to host.
func newObservation(change func(old, next *cluster.Firewall, o *observation)) observation {
	o := observation{
		node: "n1", members: testMembers(), etcdPeers: parseAddrs("10.0.0.2", "10.0.0.3"), sshPeers: parseAddrs("10.9.0.7"), sshFound: true,
		old: cluster.Firewall{Mode: config.FirewallPorts}, next: cluster.Firewall{Mode: config.FirewallHost},
	}
	if change != nil {
		change(&o.old, &o.next, &o)
	}
	in := policyInput{role: cluster.RoleData, address: o.members[0].Addr, ports: cluster.DefaultPorts(),
		world: node.World{Members: testMembers()}, sshPorts: []uint16{22}}
	in.settings = o.old
	o.oldPolicy, _ = buildPolicy(in)
	in.settings = o.next
	o.newPolicy, o.rulesErr = buildPolicy(in)
	return o
}

func TestDecideChange(t *testing.T) {
	type fw = cluster.Firewall
	session := func(from string) string { return from + " 50000 10.0.0.1 22" }
	for _, c := range []struct {
		name    string
		change  func(old, next *fw, o *observation)
		want    api.FirewallAction
		note    string // expected among the notes
		wantErr string
	}{
		{"the host is shut: tried", nil, api.FirewallTry, "SSH stays open to all addresses", ""},
		{"nothing changes", func(_, next *fw, _ *observation) { next.Mode = config.FirewallPorts }, api.FirewallNone, "", ""},
		{"off opens everything", func(_, next *fw, _ *observation) { next.Mode = config.FirewallOff },
			api.FirewallApply, "can try passwords", ""},
		{"back from off guards pgha's ports alone", func(old, next *fw, _ *observation) {
			old.Mode, next.Mode = config.FirewallOff, config.FirewallPorts
		}, api.FirewallApply, "", ""},
		{"back from host opens", func(old, next *fw, _ *observation) {
			old.Mode, next.Mode = config.FirewallHost, config.FirewallPorts
		}, api.FirewallApply, "", ""},
		{"another change waits", func(_, _ *fw, o *observation) { o.trial = &trial{Actor: "root@n2"} },
			"", "", "by root@n2 waits for its confirmation"},
		{"a rule that nobody can read", func(_, next *fw, _ *observation) { next.Rules = []string{"permit tcp/1"} }, "", "", "permit"},
		{"off in the file of the node that is named",
			func(_, _ *fw, o *observation) { o.fileMode, o.targeted = config.FirewallOff, true }, "", "", "pgha.yml"},
		{"off in the file of one of all", func(_, _ *fw, o *observation) { o.fileMode = config.FirewallOff },
			api.FirewallNone, "pgha.yml", ""},
		{"a deny that holds a member", func(_, next *fw, _ *observation) { next.Rules = []string{"deny tcp/2380 from 10.0.0.0/24"} },
			"", "", "contains the member"},
		{"a deny of etcd's port", func(_, next *fw, _ *observation) { next.Rules = []string{"deny tcp/2000-3000"} },
			"", "", "must stay open between members"},
		{"an etcd member speaks from another address", func(_, _ *fw, o *observation) { o.etcdPeers = parseAddrs("10.0.7.3") },
			"", "", "connected from 10.0.7.3"},
		{"nobody would reach sshd", func(_, next *fw, _ *observation) { next.Rules = []string{"deny tcp/22"} },
			"", "", "block all SSH access"},
		{"the operator's own session, let in", func(_, next *fw, o *observation) {
			next.Managers, o.session, o.sshPeers = parsePrefixes("10.9.0.0/16"), session("10.9.0.7"), nil
		}, api.FirewallTry, "", ""},
		{"the operator's own session, shut out", func(_, next *fw, o *observation) {
			next.Managers, o.session = parsePrefixes("10.8.0.0/16"), session("10.9.0.7")
		}, "", "", "you are logged in from 10.9.0.7"},
		{"and he has another way in", func(_, next *fw, o *observation) {
			next.Managers, o.session, o.force = parsePrefixes("10.8.0.0/16"), session("10.9.0.7"), true
		}, api.FirewallTry, "loses SSH access after 15m", ""},
		{"his session over IPv6, shut out", func(_, next *fw, o *observation) {
			next.Managers, o.session = parsePrefixes("10.9.0.0/16"), "2001:db8::7 50000 2001:db8::1 22"
		}, "", "", "2001:db8::7"},
		{"his session, shut out by a rule in the mode ports", func(_, next *fw, o *observation) {
			next.Mode, next.Rules, o.session = config.FirewallPorts, []string{"deny tcp/22 from 10.9.0.0/16"}, session("10.9.0.7")
		}, "", "", "your rule"},
		{"his session came in through a rule", func(_, next *fw, o *observation) {
			next.Managers, next.Rules, o.session = parsePrefixes("10.8.0.0/16"), []string{"allow tcp/22 from 10.9.0.7"}, session("10.9.0.7")
		}, api.FirewallTry, "", ""},
		{"his session on a port where no sshd is known", func(_, _ *fw, o *observation) { o.session = "10.9.0.7 50000 10.0.0.1 2222" },
			"", "", "--allow 'tcp/2222'"},
		{"somebody else's session", func(_, next *fw, _ *observation) { next.Managers = parsePrefixes("10.8.0.0/16") },
			api.FirewallTry, "logged in from 10.9.0.7", ""},
		{"no sshd", func(_, _ *fw, o *observation) { o.sshFound = false }, api.FirewallTry, "no sshd was found: port 22 is left open", ""},
		{"a VPN that ends here", func(_, next *fw, o *observation) {
			o.listening = []listeningPort{{"udp", 51820}, {"udp", 8432}, {"udp", 68}, {"tcp", 22}, {"tcp", 5432}, {"tcp", 9100}}
			next.Rules = []string{"allow tcp/9100 from 10.3.0.0/16"}
		}, api.FirewallTry, "a service listens on udp/51820, which will be blocked: open the ports that you need, such as a VPN's, with --allow 'udp/51820'", ""},
		{"much that is served, over both families", func(_, _ *fw, o *observation) {
			o.listening = []listeningPort{{"udp", 500}, {"udp", 500}, {"udp", 4500}, {"tcp", 80},
				{"tcp", 443}, {"tcp", 8080}, {"tcp", 9100}, {"tcp", 9187}}
		}, api.FirewallTry, "on udp/500, udp/4500, tcp/80, tcp/443, tcp/8080 and 2 more, which", ""},
		{"a rule is taken away from what is served", func(old, next *fw, o *observation) {
			old.Mode, old.Rules, next.Rules = config.FirewallHost, []string{"allow udp/51820", "allow udp/500"}, []string{"allow udp/500"}
			o.listening = []listeningPort{{"udp", 500}, {"udp", 4500}, {"udp", 51820}}
		}, api.FirewallTry, "on udp/51820, which", ""},
		{"an allow opens", func(old, next *fw, _ *observation) {
			old.Mode, next.Rules = config.FirewallHost, []string{"allow tcp/9100"}
		}, api.FirewallApply, "", ""},
		{"to take an allow away shuts", func(old, next *fw, _ *observation) {
			old.Mode, old.Rules = config.FirewallHost, []string{"allow tcp/9100"}
		}, api.FirewallTry, "", ""},
		{"a deny shuts in the mode ports too", func(_, next *fw, _ *observation) {
			next.Mode, next.Rules = config.FirewallPorts, []string{"deny tcp/9100"}
		}, api.FirewallTry, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, notes, err := decideChange(newObservation(c.change))
			checkRefusal(t, err, c.wantErr)
			if got != c.want {
				t.Errorf("action %q, want %q", got, c.want)
			}
			if c.note != "" && !strings.Contains(strings.Join(notes, "\n"), c.note) {
				t.Errorf("notes are %q", notes)
			}
		})
	}
}

func TestDecideConfirm(t *testing.T) {
	at := bootTime{"a", time.Hour}
	trial := func() *trial {
		return &trial{ID: "1", Actor: "root@n1", By: "n1", SSH: "10.9.0.7 50000 10.0.0.1 22", Nodes: []string{"n1", "n2"}}
	}
	for _, c := range []struct {
		name    string
		change  func(o *confirmObservation)
		wantErr string
	}{
		{"from a new session", nil, ""},
		{"from the console", func(o *confirmObservation) { o.session = "" }, ""},
		{"nothing waits", func(o *confirmObservation) { o.trial = nil }, "nothing waits for a confirmation"},
		{"it has returned", func(o *confirmObservation) { o.trial, o.lastRollback = nil, "the change was taken back" },
			"taken back; apply it again"},
		{"from the session that applied it", func(o *confirmObservation) { o.session = o.trial.SSH }, "log in again"},
		{"from another one that was open before", func(o *confirmObservation) { o.trial.Logins = []string{o.session} }, "log in again"},
		{"that again, on purpose", func(o *confirmObservation) { o.session, o.force = o.trial.SSH, true }, ""},
		{"the same ports to another node are another session", func(o *confirmObservation) { o.session, o.node = o.trial.SSH, "n2" }, ""},
		{"the settings have changed", func(o *confirmObservation) { o.settingsUnchanged = false }, "changed meanwhile"},
		{"a node does not answer", func(o *confirmObservation) { delete(o.remaining, "n2") }, "n2 has not answered"},
		{"and is to follow later", func(o *confirmObservation) { delete(o.remaining, "n2"); o.force = true }, ""},
		{"a node is back", func(o *confirmObservation) { o.remaining["n2"] = 0 }, "n2 has already rolled back"},
		{"a node is nearly back", func(o *confirmObservation) { o.remaining["n1"] = time.Second }, "or is about to"},
		{"force helps a node back to nothing", func(o *confirmObservation) { o.remaining["n1"] = 0; o.force = true },
			"n1 has already rolled back"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := confirmObservation{trial: trial(), at: at, session: "10.9.0.7 50001 10.0.0.1 22", node: "n1", settingsUnchanged: true,
				remaining: map[string]time.Duration{"n1": time.Minute, "n2": time.Minute}}
			if c.change != nil {
				c.change(&o)
			}
			checkRefusal(t, decideConfirm(o), c.wantErr)
		})
	}
}

// A login to one host proves nothing about the others.
func TestUnverifiedSSHNodes(t *testing.T) {
	type fw = cluster.Firewall
	state := func(loggedIn bool) api.FirewallState {
		return api.FirewallState{SSH: []uint16{22, 2222}, Trial: &api.FirewallTrialState{LoggedIn: loggedIn}}
	}
	states := map[string]api.FirewallState{"n1": state(true), "n2": state(false)} // the witness does not answer
	all := []string{"n2", "witness"}
	host := fw{Mode: config.FirewallHost, Managers: parsePrefixes("10.9.0.0/16")}
	for _, c := range []struct {
		name      string
		old, next config.Firewalls
		want      []string
	}{
		{"the hosts are shut but to managers", config.Firewalls{}, config.Firewalls{All: host}, all},
		{"SSH stays open to all addresses", config.Firewalls{}, config.Firewalls{All: fw{Mode: config.FirewallHost}}, nil},
		{"fewer managers", config.Firewalls{All: host},
			config.Firewalls{All: fw{Mode: config.FirewallHost, Managers: parsePrefixes("10.9.1.0/24")}}, all},
		{"managers where there were none", config.Firewalls{All: fw{Mode: config.FirewallHost}}, config.Firewalls{All: host}, all},
		{"on one node", config.Firewalls{}, config.Firewalls{Nodes: map[string]fw{"n2": host}}, []string{"n2"}},
		{"SSH is denied to some", config.Firewalls{},
			config.Firewalls{All: fw{Rules: []string{"deny tcp/2000-3000 from 10.7.0.0/16"}}}, []string{"n2"}},
		{"another port is denied", config.Firewalls{All: host},
			config.Firewalls{All: fw{Mode: host.Mode, Managers: host.Managers, Rules: []string{"deny tcp/9100", "deny udp/22"}}}, nil},
	} {
		var got []string
		for _, v := range unverifiedSSHNodes(&trial{Nodes: []string{"n1", "n2", "witness"}, Before: c.old, Next: c.next}, states) {
			if got = append(got, v.Node); !strings.Contains(strings.Join(v.Notes, ""), "pgha firewall apply --managers any") {
				t.Errorf("%s: %s is told %q", c.name, v.Node, v.Notes)
			}
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s: %s", c.name, diff)
		}
	}
}

func TestAllowsTCP(t *testing.T) {
	rule := func(s string) firewall.CustomRule {
		e, err := firewall.ParseCustomRule(s)
		if err != nil {
			t.Fatal(err)
		}
		return e
	}
	p := firewall.Policy{
		Mode: config.FirewallHost, Ports: firewall.Ports{EtcdPeer: 2380, API: 8432}, Members: parseAddrs("10.0.0.2", "fd00::2"),
		SSH: []uint16{22}, Managers: parsePrefixes("10.1.0.0/16"), Live: parseAddrs("10.2.0.2"),
		Extra: []firewall.CustomRule{rule("deny tcp/22 from 10.1.1.0/24"), rule("allow tcp/9000-9100 from 10.3.0.0/16"),
			rule("allow udp/53"), rule("allow tcp/22 from fd01::/64")},
	}
	ports := p
	ports.Mode = config.FirewallPorts
	for _, c := range []struct {
		name string
		p    firewall.Policy
		from string
		port uint16
		want bool
	}{
		{"a member", p, "10.0.0.2", 2380, true},
		{"a member as the kernel may show it", p, "::ffff:10.0.0.2", 2380, true},
		{"a member over IPv6", p, "fd00::2", 8432, true},
		{"a member at another port", p, "10.0.0.2", 80, false},
		{"a stranger", p, "10.9.0.9", 2380, false},
		{"a manager", p, "10.1.0.1", 22, true},
		{"a manager who is denied", p, "10.1.1.1", 22, false},
		{"no manager", p, "10.9.0.9", 22, false},
		{"no manager, and logged in", p, "10.2.0.2", 22, true},
		{"by a rule over IPv6", p, "fd01::7", 22, true},
		{"by a rule", p, "10.3.0.1", 9050, true},
		{"a rule is about others", p, "10.4.0.1", 9050, false},
		{"a rule is of another protocol", p, "10.4.0.1", 53, false},
		{"from the host itself", p, "127.0.0.1", 80, true},
		{"in the mode ports another port", ports, "10.9.0.9", 80, true},
		{"in the mode ports what is denied", ports, "10.1.1.1", 22, false},
		{"in the mode ports pgha's own", ports, "10.9.0.9", 2380, false},
		{"without a firewall", firewall.Policy{Mode: config.FirewallOff}, "10.9.0.9", 2380, true},
	} {
		if got, reason := allowsTCP(c.p, netip.MustParseAddr(c.from), c.port); got != c.want {
			t.Errorf("%s: let in %v (%s), want %v", c.name, got, reason, c.want)
		}
	}
}

func TestSettingsChanges(t *testing.T) {
	current := cluster.Firewall{Rules: []string{"allow tcp/1 # one", "allow tcp/2 from 10.0.0.0/8"}}
	for _, c := range []struct {
		name    string
		req     api.FirewallRequest
		want    []config.Change
		wantErr string
	}{
		{"a mode", api.FirewallRequest{Mode: "host"}, []config.Change{{Key: config.KeyFirewallMode, Value: "host"}}, ""},
		{"managers", api.FirewallRequest{Managers: []string{"10.0.0.0/8", "fd00::/8"}},
			[]config.Change{{Key: config.KeyFirewallManagers, Value: "10.0.0.0/8,fd00::/8"}}, ""},
		{"no managers", api.FirewallRequest{Managers: []string{}},
			[]config.Change{{Key: config.KeyFirewallManagers, Op: config.ChangeUnset}}, ""},
		{"an allow comes last, a deny first", api.FirewallRequest{Allow: []string{"tcp/3"}, Deny: []string{"tcp/4", "deny  udp/5"}},
			[]config.Change{{Key: config.KeyFirewallRules,
				Value: "deny tcp/4;deny udp/5;allow tcp/1 # one;allow tcp/2 from 10.0.0.0/8;allow tcp/3"}}, ""},
		{"the same again", api.FirewallRequest{Allow: []string{"tcp/1 # one"}}, nil, ""},
		{"away, whatever the comment", api.FirewallRequest{Remove: []string{"allow tcp/1"}},
			[]config.Change{{Key: config.KeyFirewallRules, Value: "allow tcp/2 from 10.0.0.0/8"}}, ""},
		{"all away", api.FirewallRequest{Remove: []string{"allow tcp/1", "allow tcp/2 from 10.0.0.0/8"}},
			[]config.Change{{Key: config.KeyFirewallRules, Op: config.ChangeUnset}}, ""},
		{"away what is not there", api.FirewallRequest{Remove: []string{"deny tcp/1"}}, nil, "there is no rule"},
		{"the other word", api.FirewallRequest{Allow: []string{"deny tcp/1"}}, nil, "as a rule to allow"},
		{"two in one", api.FirewallRequest{Allow: []string{"tcp/1; allow tcp/2"}}, nil, "semicolon"},
		{"no rule", api.FirewallRequest{Deny: []string{"everything"}}, nil, "everything"},
		{"nothing", api.FirewallRequest{}, nil, "no change requested"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := settingsChanges(c.req, current)
			if c.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantErr) {
					t.Fatalf("%v, want %q", err, c.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}
