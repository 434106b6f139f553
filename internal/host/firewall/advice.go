package firewall

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/base/remedy"
)

// grant is a group of sources and the ports they must reach.
type grant struct {
	group string
	proto string
	from  []netip.Prefix
	ports []uint16
}

// grants returns the policy's grants, restricted to the traffic that o blocks.
func (p Policy) grants(o Other) []grant {
	all := []grant{
		{"members", ProtoTCP, hostPrefixes(p.Members), p.Ports.Numbers()},
		{"clients", ProtoTCP, p.Clients, p.Ports.Client()},
		{"probes", ProtoTCP, hostPrefixes(p.Probes), p.Ports.Probe()},
		{"Patroni", ProtoTCP, hostPrefixes([]netip.Addr{localhost}), []uint16{p.Ports.EtcdClient}},
	}
	var out []grant
	for _, g := range all {
		g.ports = slices.DeleteFunc(g.ports, func(port uint16) bool { return !slices.Contains(o.BlockedPorts, port) })
		slices.Sort(g.ports)
		if len(g.from) > 0 && len(g.ports) > 0 {
			out = append(out, g)
		}
	}
	if o.BlocksHeartbeat {
		out = append(out, grant{"heartbeat", ProtoUDP, hostPrefixes(p.Members), []uint16{p.Ports.API}})
	}
	return out
}

// hostPrefixes returns the distinct addresses as single-address prefixes.
func hostPrefixes(addrs []netip.Addr) []netip.Prefix {
	var out []netip.Prefix
	for _, v6 := range []bool{false, true} {
		for _, r := range hostRanges(addrs, v6) {
			out = append(out, netip.PrefixFrom(r.first, r.first.BitLen()))
		}
	}
	return out
}

// advice returns instructions for coexisting with another firewall.
func (d detector) advice(o Other) string {
	if o.Outgoing {
		return strings.Join(d.outgoingAdvice(o), "\n")
	}
	grants := d.p.grants(o)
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
		verb := "allow"
		if d.p.Mode != ModeOff && len(grants) > 0 {
			if !d.p.Mark {
				return "pgha firewall ufw"
			}
			verb = "prepend allow" // one of the operator's rules denies the traffic
		}
		each(func(g grant, from netip.Prefix) {
			add("ufw %s proto %s from %s to any port %s comment 'pgha %s'",
				verb, g.proto, formatPrefix(from), joinPorts(g.ports, ","), g.group)
		})
	case nameFirewalld:
		each(func(g grant, from netip.Prefix) {
			for _, port := range g.ports {
				add("firewall-cmd --permanent --add-rich-rule='rule family=%q source address=%q port port=%q protocol=%q accept'",
					map[bool]string{false: "ipv4", true: "ipv6"}[from.Addr().Is6()], formatPrefix(from), fmt.Sprint(port), g.proto)
			}
		})
		if len(lines) > 0 {
			add("firewall-cmd --reload")
		}
	case namePersistent:
		lines = iptablesAdvice(grants, "netfilter-persistent save")
	case nameService:
		add("No action is needed: pgha restores its tables immediately, and while pgha is down, %s keeps its ports blocked.", "pgha-firewall.service")
		add("To avoid the brief gap, make the file replace only its own table. For Debian's default file:")
		add(`sed -i 's/^flush ruleset$/add table inet filter; delete table inet filter/' /etc/nftables.conf`)
	case nameDocker:
		add("Publish container ports on 127.0.0.1, or restrict access in Docker's own chain. For example, for port 8080:")
		add("iptables -I DOCKER-USER -p tcp -m conntrack --ctorigdstport 8080 ! -s 10.0.0.0/8 -j DROP")
	case nameLegacy:
		add("iptables-legacy -S; ip6tables-legacy -S")
	default:
		lines = d.tableAdvice(o, grants)
	}
	return strings.Join(lines, "\n")
}

// persistHint ends the advice whose rules are lost at the next boot.
const persistHint = "# Also add these rules to the file that the table is loaded from."

// iptablesAdvice returns the iptables commands that open the ports, followed by last.
func iptablesAdvice(grants []grant, last string) (lines []string) {
	const format = "%s -I INPUT -p %s -s %s -m multiport --dports %s -j ACCEPT"
	for _, g := range grants {
		for _, from := range g.from {
			program := map[bool]string{false: "iptables", true: "ip6tables"}[from.Addr().Is6()]
			lines = append(lines, fmt.Sprintf(format, program, g.proto, formatPrefix(from), joinPorts(g.ports, ",")))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return append(lines, last)
}

// tableAdvice returns the commands that open the ports in a custom table.
func (d detector) tableAdvice(o Other, grants []grant) []string {
	table := strings.TrimPrefix(o.Name, nameTable)
	if d.belongsToIptables(table, o.chain) {
		return iptablesAdvice(grants, persistHint)
	}
	var rules []string
	for _, g := range grants {
		for _, v6 := range []bool{false, true} {
			var from []string
			for _, r := range aggregate(g.from, v6) {
				from = append(from, r.String())
			}
			if len(from) > 0 && !strings.HasPrefix(table, map[bool]string{false: "ip6 ", true: "ip "}[v6]) {
				rules = append(rules, fmt.Sprintf("insert rule %s %s %s{ %s } %s dport { %s } accept",
					table, o.chain, familyOf(v6).text, strings.Join(from, ", "), g.proto, joinPorts(g.ports, ", ")))
			}
		}
	}
	return d.nftAdvice(table, o.chain, rules)
}

// belongsToIptables reports whether a chain must be changed with iptables, which cannot list a table with nft's rules.
func (d detector) belongsToIptables(table, chain string) bool {
	return !d.isLoadedAtBoot(table, chain) && (chain == "INPUT" || chain == "OUTPUT") && (table == "ip filter" || table == "ip6 filter")
}

// nftAdvice returns the commands that apply rules, which are nft's own commands. If nftables.service loads the table, they also add
// the rules to its file.
func (d detector) nftAdvice(table, chain string, rules []string) (lines []string) {
	switch {
	case len(rules) == 0:
		return nil
	case d.isLoadedAtBoot(table, chain): // the file may lack its last newline
		return []string{`printf '\n%s\n' ` + remedy.Quote(strings.Join(rules, "; ")) + " | tee -a /etc/nftables.conf | nft -f -"}
	}
	for _, rule := range rules {
		lines = append(lines, "nft "+rule)
	}
	return append(lines, persistHint)
}

// isLoadedAtBoot reports whether nftables.service is enabled, and its file declares the chain.
func (d detector) isLoadedAtBoot(table, chain string) bool {
	conf, _ := d.readFile("etc/nftables.conf") // detectFromFiles reports an error
	pattern := `(?ms)^[^#\n]*\btable\s+` + regexp.QuoteMeta(table) + `\s*\{.*\bchain\s+` + regexp.QuoteMeta(chain) + `\s*\{`
	declared, _ := regexp.MatchString(pattern, conf) // the pattern is valid
	return declared && isUnitEnabled(d.root, nameService)
}

// formatPrefix omits the prefix length for a single address.
func formatPrefix(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}

func joinPorts(ports []uint16, separator string) string {
	var texts []string
	for _, p := range ports {
		texts = append(texts, fmt.Sprint(p))
	}
	return strings.Join(texts, separator)
}
