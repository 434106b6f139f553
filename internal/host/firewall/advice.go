package firewall

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// grant is a group of senders and what they have to reach.
type grant struct {
	who   string
	from  []netip.Prefix
	ports []uint16
}

// grants gives whom the policy lets reach the ports.
func (p Policy) grants(ports []uint16) []grant {
	all := []grant{
		{"members", singles(p.Members), p.Ports.Numbers()},
		{"clients", p.Clients, p.Ports.Client()},
		{"probes", singles(p.Probes), p.Ports.Probe()},
	}
	var out []grant
	for _, g := range all {
		g.ports = slices.DeleteFunc(g.ports, func(port uint16) bool { return !slices.Contains(ports, port) })
		slices.Sort(g.ports)
		if len(g.from) > 0 && len(g.ports) > 0 {
			out = append(out, g)
		}
	}
	return out
}

// singles gives the distinct addresses as networks.
func singles(addrs []netip.Addr) []netip.Prefix {
	var out []netip.Prefix
	for _, v6 := range []bool{false, true} {
		for _, r := range hosts(addrs, v6) {
			out = append(out, netip.PrefixFrom(r.first, r.first.BitLen()))
		}
	}
	return out
}

// advice says what to do about another firewall.
func (h host) advice(o Other) string {
	grants := h.p.grants(o.Blocks)
	var lines []string
	each := func(line func(g grant, from netip.Prefix)) {
		for _, g := range grants {
			for _, from := range g.from {
				line(g, from)
			}
		}
	}
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	switch o.Name {
	case nameUFW:
		each(func(g grant, from netip.Prefix) {
			add("ufw allow proto tcp from %s to any port %s comment 'pgha %s'", text(from), list(g.ports, ","), g.who)
		})
	case nameFirewalld:
		each(func(g grant, from netip.Prefix) {
			for _, port := range g.ports {
				add("firewall-cmd --permanent --add-rich-rule='rule family=%q source address=%q port port=%q protocol=\"tcp\" accept'",
					map[bool]string{false: "ipv4", true: "ipv6"}[from.Addr().Is6()], text(from), fmt.Sprint(port))
			}
		})
		if len(lines) > 0 {
			add("firewall-cmd --reload")
		}
	case namePersistent:
		each(func(g grant, from netip.Prefix) {
			program := map[bool]string{false: "iptables", true: "ip6tables"}[from.Addr().Is6()]
			add("%s -I INPUT -p tcp -s %s -m multiport --dports %s -j ACCEPT", program, text(from), list(g.ports, ","))
		})
		if len(lines) > 0 {
			add("netfilter-persistent save")
		}
	case nameService:
		add("Nothing has to be done: pgha puts its tables back at once, and while it is down its unit %s keeps its ports shut.", "pgha-firewall.service")
		add("To spare the gap, let the file replace its own table alone, as here the one that Debian's has:")
		add(`sed -i 's/^flush ruleset$/add table inet filter; delete table inet filter/' /etc/nftables.conf`)
	case nameDocker:
		add("Publish ports of containers on 127.0.0.1, or keep strangers out in docker's own chain, as here from port 8080:")
		add("iptables -I DOCKER-USER -p tcp -m conntrack --ctorigdstport 8080 ! -s 10.0.0.0/8 -j DROP")
	case nameLegacy:
		add("iptables-legacy -S; ip6tables-legacy -S")
	default:
		lines = h.tableAdvice(o, grants)
	}
	return strings.Join(lines, "\n")
}

// tableAdvice opens the ports in a table of somebody's own.
func (h host) tableAdvice(o Other, grants []grant) []string {
	var lines []string
	for _, g := range grants {
		for _, v6 := range []bool{false, true} {
			var from []string
			for _, r := range aggregate(g.from, v6) {
				from = append(from, r.String())
			}
			if len(from) > 0 {
				lines = append(lines, fmt.Sprintf("nft insert rule %s %s%s{ %s } tcp dport { %s } accept",
					strings.TrimPrefix(o.Name, nameTable), o.chain+" ", familyOf(v6).text, strings.Join(from, ", "), list(g.ports, ", ")))
			}
		}
	}
	if len(lines) > 0 {
		lines = append(lines, "And put the same rules into the file that the table is loaded from.")
	}
	return lines
}

// text gives a network, or an address without its length.
func text(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}

func list(ports []uint16, separator string) string {
	var texts []string
	for _, p := range ports {
		texts = append(texts, fmt.Sprint(p))
	}
	return strings.Join(texts, separator)
}
