//go:build integration || full

package firewall

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/nftables"
	"github.com/vishvananda/netns"
)

// TestForeignRules loads rules with nft and checks which ports are reported as blocked.
func TestForeignRules(t *testing.T) {
	all := []uint16{2380, 5432}
	dropChain := "chain input { type filter hook input priority 0; policy drop; %s; }"
	chain := func(rules string) string { return strings.ReplaceAll(dropChain, "%s", rules) }
	open := func(rules string) string { return strings.ReplaceAll(chain(rules), "policy drop", "policy accept") }
	tests := map[string]struct {
		table string // optional "family:" prefix; default inet
		want  []uint16
	}{
		"nothing":         {"", nil},
		"open":            {open(""), nil},
		"shut":            {chain(""), all},
		"one port":        {chain("tcp dport 5432 accept"), []uint16{2380}},
		"for one host":    {chain("ip saddr 10.0.0.0/8 tcp dport 2380 accept"), []uint16{5432}},
		"for hosts":       {chain("ip saddr 10.0.0.0/8 accept"), nil},
		"usual":           {chain(`iif lo accept; iifname "lo" accept; ct state established,related accept; meta l4proto { icmp, ipv6-icmp } accept; tcp dport { 22, 80-90 } accept`), all},
		"state by map":    {chain(`ct state vmap { established : accept, invalid : drop }`), all},
		"set of ports":    {chain("tcp dport { 22, 5000-6000 } accept"), []uint16{2380}},
		"not these ports": {chain("tcp dport != { 5432 } accept"), []uint16{5432}},
		"range":           {chain("tcp dport 2000-3000 accept"), []uint16{5432}},
		"smaller":         {chain("tcp dport < 2380 accept"), all},
		"UDP":             {chain("udp dport 5432 accept; meta l4proto udp accept"), all},
		"new":             {chain("ct state new accept"), nil},
		"interface":       {chain(`iifname "eth1" accept`), nil},
		"jump":            {"chain more { tcp dport 5432 accept; }\n" + chain("jump more"), []uint16{2380}},
		"goto":            {"chain more { tcp dport 5432 return; }\n" + chain("goto more; accept"), all},
		"jump on a port":  {"chain more { accept; }\n" + chain("tcp dport 2380 jump more"), []uint16{5432}},
		"return":          {"chain more { return; accept; }\n" + chain("jump more"), all},
		"not for us": {"chain more { fib daddr type local return; drop; }\n" + chain("jump more; tcp dport 5432 accept"),
			[]uint16{2380}},
		"zones":             {"chain zone { tcp dport 5432 accept; }\n" + chain(`iifname vmap { "eth0" : jump zone }`), []uint16{2380}},
		"drop at the end":   {open("tcp dport 5432 accept; drop"), []uint16{2380}},
		"reject at the end": {open("tcp dport 2380 accept; counter log reject with icmpx admin-prohibited"), []uint16{5432}},
		"drop of a port":    {open("tcp dport 5432 drop"), []uint16{5432}},
		"drop of a host":    {open("ip saddr 192.0.2.7 drop"), nil},
		"for one member":    {chain("ip saddr 10.0.0.11 tcp dport { 2380, 5432 } accept"), all},
		"for each member":   {chain("ip saddr 10.0.0.11 tcp dport { 2380, 5432 } accept; ip saddr 10.0.0.12 tcp dport 2380 accept"), []uint16{5432}},
		"set of members":    {chain("ip saddr { 10.0.0.11, 10.0.0.12 } accept"), nil},
		"set without one":   {chain("ip saddr { 10.0.0.11, 10.0.0.13 } accept"), all},
		"set of networks":   {chain("ip saddr { 10.0.0.12/31, 192.0.2.0/24 } tcp dport 2380 accept; ip saddr 10.0.0.11 accept"), []uint16{5432}},
		"named set": {"set bad { type ipv4_addr; flags interval; elements = { 10.0.0.12/30 }; }\n" +
			open("ip saddr @bad drop"), all},
		"other named set": {"set bad { type ipv4_addr; flags interval; elements = { 10.0.0.16/30 }; }\n" +
			open("ip saddr @bad drop"), nil},
		"range of members":   {chain("ip saddr 10.0.0.11-10.0.0.12 accept"), nil},
		"range without one":  {chain("ip saddr 10.0.0.12-10.0.0.99 accept"), all},
		"network":            {chain("ip saddr 10.0.0.8/30 accept"), all},
		"larger network":     {chain("ip saddr 10.0.0.8/29 accept"), nil},
		"not from one":       {chain("ip saddr != 10.0.0.12 accept"), all},
		"drop of a member":   {open("ip saddr 10.0.0.12 tcp dport 5432 drop"), []uint16{5432}},
		"for IPv6 alone":     {chain("ip6 saddr fd00::/8 accept"), all},
		"map of members":     {chain("ip saddr vmap { 10.0.0.11 : accept, 10.0.0.12 : drop }"), all},
		"address and port":   {chain("tcp dport . ip saddr vmap { 5432 . 10.0.0.12 : accept }"), nil},
		"set of both":        {chain("tcp dport . ip saddr { 5432 . 10.0.0.12 } accept"), nil},
		"limited":            {open("limit rate 5/second drop"), nil},
		"drop comes first":   {open("tcp dport 5432 drop; accept"), []uint16{5432}},
		"prerouting":         {"chain early { type filter hook prerouting priority raw; tcp dport 2380 drop; }", []uint16{2380}},
		"forward":            {"chain forward { type filter hook forward priority 0; policy drop; }", nil},
		"IPv6 without":       {"ip6:" + chain(""), nil}, // no member has an address of that family
		"ping":               {chain("ip protocol icmp accept; ip6 nexthdr icmpv6 accept"), all},
		"all of TCP":         {chain("ip protocol tcp accept"), nil},
		"IPv4":               {"ip:" + chain("ip protocol tcp accept"), nil},
		"IPv4, one protocol": {"ip:" + chain("ip protocol udp accept"), all},
	}
	p := Policy{Mode: ModePorts, Ports: Ports{EtcdPeer: 2380, API: 5432}, Members: addrs("10.0.0.10", "10.0.0.11", "10.0.0.12")}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			family, rules, ok := strings.Cut(tc.table, ":")
			if !ok || strings.Contains(family, " ") {
				family, rules = "inet", tc.table
			}
			if d := cmp.Diff(tc.want, portsBlockedBy(t, p, family, rules)); d != "" {
				t.Errorf("-want +got:\n%s", d)
			}
		})
	}
	for _, tc := range []struct {
		name, members, rules string
		want                 []uint16
	}{
		{"alone", "10.0.0.10", "", all},
		{"alone, and open to some", "10.0.0.10", "ip saddr 10.0.0.0/24 accept", nil},
		{"IPv6, for one member", "fd00::10 fd00::11 fd00::12", "ip6 saddr fd00::11 accept", all},
		{"alone, ping", "10.0.0.10", "ip protocol icmp accept; ip6 nexthdr icmpv6 accept", all},
		{"IPv6, ping", "fd00::10 fd00::11", "ip protocol tcp accept; ip6 nexthdr icmpv6 accept", all},
		{"IPv6, all of TCP", "fd00::10 fd00::11", "ip6 nexthdr tcp accept", nil},
		{"IPv6, a network", "fd00::10 fd00::11 fd00::12", "ip6 saddr fd00::/64 tcp dport 2380 accept", []uint16{5432}},
		{"IPv6, a set", "fd00::10 fd00::11 fd00::12", "ip6 saddr { fd00::11-fd00::12, fd01::/16 } accept", nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p.Members = addrs(strings.Fields(tc.members)...)
			if d := cmp.Diff(tc.want, portsBlockedBy(t, p, "inet", chain(tc.rules))); d != "" {
				t.Errorf("-want +got:\n%s", d)
			}
		})
	}
}

// TestForeignRulesByPort checks that no port is reported as blocked if each admits the sources that the manual lists. 10.0.0.12
// is a witness.
func TestForeignRulesByPort(t *testing.T) {
	p := Policy{Mode: ModePorts, Ports: Ports{Postgres: 5442, Patroni: 8008, EtcdPeer: 2380, API: 8432, ReadWrite: 5432},
		Members: addrs("10.0.0.10", "10.0.0.11", "10.0.0.12")}
	for name, tc := range map[string]struct {
		rules string
		want  []uint16
	}{
		"all": {"ip saddr 10.0.0.11 tcp dport { 5442, 8008, 2380, 8432 } accept; ip saddr 10.0.0.12 tcp dport { 2380, 8432 } accept; ip saddr 192.0.2.0/24 tcp dport 5432 accept", nil},
		"nothing for a replica": {"ip saddr 10.0.0.12 tcp dport { 2380, 8432 } accept; tcp dport 5432 accept",
			[]uint16{2380, 5442, 8008, 8432}},
		"nothing for clients":     {"ip saddr 10.0.0.11 accept; ip saddr 10.0.0.12 accept", nil},
		"nothing for anybody":     {"tcp dport { 5442, 8008, 2380, 8432 } accept", []uint16{5432}},
		"nothing for the witness": {"ip saddr 10.0.0.11 accept", []uint16{2380, 8432}},
	} {
		rules := "chain input { type filter hook input priority 0; policy drop; " + tc.rules + "; }"
		if d := cmp.Diff(tc.want, portsBlockedBy(t, p, "inet", rules)); d != "" {
			t.Errorf("%s: -want +got:\n%s", name, d)
		}
	}
}

// portsBlockedBy returns the ports that rules block for members. The first member is this host.
func portsBlockedBy(t *testing.T, p Policy, family, rules string) []uint16 {
	t.Helper()
	ns := newNS(t)
	nft(t, ns, "table "+family+" filter { "+rules+"\n}", "-f", "-")
	others, err := DetectOthers(context.Background(), p, p.Members[0], InNetNS(int(ns)))
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range others {
		if o.Name == "table "+family+" filter" {
			return o.BlockedPorts
		}
	}
	return nil
}

// findOthers reads the tables of a namespace and the files below root.
func findOthers(t *testing.T, ns netns.NsHandle, p Policy, root string) []Other {
	t.Helper()
	var found foreignRuleset
	f := newFirewall(t, ns)
	err := f.transaction(context.Background(), func(conn *nftables.Conn) (err error) {
		found, err = readForeign(conn, p.Members)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	others, err := identifyOthers(found, p, netip.Addr{}, root)
	if err != nil {
		t.Fatal(err)
	}
	return others
}

func TestDetectOthers(t *testing.T) {
	p := Policy{
		Mode: ModePorts, Ports: Ports{EtcdPeer: 2380, ReadWrite: 5432},
		Members: addrs("10.0.0.12", "10.0.0.11"), Clients: prefixes("10.1.0.0/16", "2001:db8::/32"), Probes: addrs("168.63.129.16"),
	}
	const ufw = `table ip filter {
		chain ufw-user-input { tcp dport 22 accept; }
		chain ufw-before-input { iifname "lo" accept; ct state established accept; jump ufw-user-input; }
		chain INPUT { type filter hook input priority 0; policy drop; jump ufw-before-input; }
		chain DOCKER-USER { }
		chain FORWARD { type filter hook forward priority 0; policy drop; jump DOCKER-USER; }
	}`
	tests := map[string]struct {
		rules string
		files map[string]string
		want  map[string]string // expected substring by firewall name
	}{
		"none":        {"", nil, nil},
		"only pgha's": {"table inet pgha_gate { chain input { type filter hook input priority -20; policy drop; } }", nil, nil},
		"open table":  {"table inet filter { chain input { type filter hook input priority 0; } }", nil, nil},
		"ufw and docker": {ufw, nil, map[string]string{
			nameUFW: "ufw is active: packets have to pass its rules as well [2380 5432]\n" +
				"pgha firewall ufw",
			nameDocker: "iptables -I DOCKER-USER ",
		}},
		"ufw, open to the first member": {strings.Replace(ufw, "tcp dport 22 accept", "ip saddr 10.0.0.11 accept", 1),
			nil, map[string]string{
				nameUFW: "[2380]\n" +
					"pgha firewall ufw",
				nameDocker: "",
			}},
		"ufw at the next boot": {"",
			map[string]string{"etc/ufw/ufw.conf": "# x\nENABLED=yes\n", "etc/systemd/system/multi-user.target.wants/ufw.service": ""},
			map[string]string{nameUFW: "its chains are not in nf_tables:"}},
		"ufw that is off": {"",
			map[string]string{"etc/ufw/ufw.conf": "ENABLED=no\n", "etc/systemd/system/multi-user.target.wants/ufw.service": ""}, nil},
		"firewalld": {`table inet firewalld {
			chain filter_IN_public { tcp dport 22 accept; reject with icmpx admin-prohibited; }
			chain filter_INPUT { type filter hook input priority 10; ct state { established, related } accept; goto filter_IN_public; }
		}`, nil, map[string]string{nameFirewalld: "firewalld is active: packets have to pass its zones as well [2380 5432]\n" +
			`firewall-cmd --permanent --add-rich-rule='rule family="ipv4" source address="10.0.0.11" port port="2380" protocol="tcp" accept'`}},
		"nftables.service": {"", map[string]string{
			"etc/nftables.conf": "#!/usr/sbin/nft -f\n\nflush ruleset\n\ntable inet filter {}\n",
			"etc/systemd/system/sysinit.target.wants/nftables.service": ""},
			map[string]string{nameService: `has "flush ruleset"`}},
		"nftables.service without flush": {"", map[string]string{
			"etc/nftables.conf": "# flush ruleset\n", "etc/systemd/system/sysinit.target.wants/nftables.service": ""}, nil},
		"nftables.service that is off": {"", map[string]string{"etc/nftables.conf": "flush ruleset\n"}, nil},
		"iptables-persistent": {"table ip filter { chain INPUT { type filter hook input priority 0; policy drop; tcp dport 5432 accept; } }",
			map[string]string{"etc/systemd/system/multi-user.target.wants/netfilter-persistent.service": ""},
			map[string]string{namePersistent: "[2380]\niptables -I INPUT -p tcp -s 10.0.0.11 -m multiport --dports 2380 -j ACCEPT\n"}},
		"iptables-legacy": {"", map[string]string{"proc/self/net/ip_tables_names": "filter\nnat\n"},
			map[string]string{nameLegacy: "filter, nat"}},
		"a table from nftables.conf": {"table inet filter { chain in { type filter hook input priority 0; tcp dport 2380 drop; } }",
			map[string]string{"etc/nftables.conf": "table inet filter {\n\tchain in {\n\t}\n}",
				"etc/systemd/system/sysinit.target.wants/nftables.service": ""},
			map[string]string{"table inet filter": `printf '\n%s\n' 'insert rule inet filter in ip saddr { 10.0.0.11-10.0.0.12 } ` +
				`tcp dport { 2380 } accept' | tee -a /etc/nftables.conf | nft -f -`}},
		"iptables": {"table ip filter { chain INPUT { type filter hook input priority 0; tcp dport 2380 drop; } }", nil,
			map[string]string{"table ip filter": "-s 10.0.0.12 -m multiport --dports 2380 -j ACCEPT\n" + persistHint}},
		"a table of their own": {"table inet filter { chain in { type filter hook input priority 0; policy drop; tcp dport 2380 accept; } }", nil,
			map[string]string{"table inet filter": "chain in in table inet filter drops packets by default [5432]\n" +
				"nft insert rule inet filter in ip saddr { 10.0.0.11-10.0.0.12 } tcp dport { 5432 } accept\n"}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			ns, root := newNS(t), t.TempDir()
			nft(t, ns, strings.ReplaceAll(tc.rules, "; }", "; }\n"), "-f", "-")
			for file, text := range tc.files {
				path := filepath.Join(root, file)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			before := nft(t, ns, "", "list", "ruleset")
			others := findOthers(t, ns, p, root)
			if d := cmp.Diff(before, nft(t, ns, "", "list", "ruleset")); d != "" {
				t.Errorf("looking changed something:\n%s", d)
			}
			if len(others) != len(tc.want) {
				t.Errorf("found %+v, want %d", others, len(tc.want))
			}
			for name, want := range tc.want {
				i := slices.IndexFunc(others, func(o Other) bool { return o.Name == name })
				if i < 0 {
					t.Errorf("%s was not found: %+v", name, others)
					continue
				}
				o := others[i]
				if text := o.Description + " " + fmt.Sprint(o.BlockedPorts) + "\n" + o.Advice; !strings.Contains(text, want) {
					t.Errorf("%s says\n%s\nwant\n%s", name, text, want)
				}
			}
		})
	}
}

func TestOutgoingRules(t *testing.T) {
	p := Policy{Mode: ModePorts, Ports: Ports{EtcdPeer: 2380, API: 8432, Postgres: 5442, ReadWrite: 5432}}
	p.Members = addrs("10.0.0.10", "10.0.0.11", "10.0.0.12")
	for rules, want := range map[string][]uint16{
		"policy accept": nil,
		"policy drop; oif lo accept; ct state established accept; tcp dport { 53, 443 } accept": {2380, 5442, 8432},
		"policy drop; ip daddr 10.0.0.0/24 accept":                                              nil,
		"policy drop; meta skuid 0 accept":                                                      nil,
		"policy drop; tcp dport { 2380, 8432 } accept; ip daddr 10.0.0.11 accept":               nil,
		"ip daddr 10.0.0.12 drop":                                                               {2380, 8432},
		"policy drop; tcp sport 22 accept":                                                      {2380, 5432, 5442, 8432},
		"policy drop; tcp dport { 2380, 5442, 8432 } accept":                                    {5432, 8432},
		"policy drop; tcp sport 1024-65535 accept":                                              nil,
		"ip daddr 192.0.2.7 drop":                                                               nil,
		"tcp dport 5442 reject":                                                                 {5442},
	} {
		ns := newNS(t)
		nft(t, ns, "table inet own { chain out { type filter hook output priority 0; "+rules+"; }\n}", "-f", "-")
		detect := func() (found Other) {
			others, err := DetectOthers(t.Context(), p, p.Members[0], InNetNS(int(ns)))
			if err != nil {
				t.Fatal(err)
			}
			if i := slices.IndexFunc(others, func(o Other) bool { return o.Outgoing }); i >= 0 {
				return others[i]
			}
			return found
		}
		found := detect()
		if !slices.Equal(found.BlockedPorts, want) {
			t.Errorf("%s: blocks %v, want %v", rules, found.BlockedPorts, want)
		}
		nft(t, ns, strings.ReplaceAll(found.Advice, "nft ", "")+"\n", "-f", "-")
		if found := detect(); found.Outgoing {
			t.Errorf("%s: still blocks %v after the advice", rules, found.BlockedPorts)
		}
	}
}
