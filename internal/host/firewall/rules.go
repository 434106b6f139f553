package firewall

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

const (
	// joinRate limits new API connections from all unknown sources together while joining is open: enough for operators, too few
	// for a TLS handshake flood.
	joinRate  = 20 // per second
	joinBurst = 40

	// joinSourceRate is the per-source limit, so that a flood cannot starve other sources. A source is an IPv4 address or an IPv6
	// prefix of the size assigned to one host.
	joinSourceRate  = 4 // per second
	joinSourceBurst = 12
	joinSource6Bits = 64
	// maxJoinSources bounds the sources that the kernel tracks, each for joinSourceTTL after its last packet. Further sources are
	// subject only to the total limit.
	maxJoinSources = 65535
	joinSourceTTL  = time.Minute

	pingRate  = 20 // per second
	pingBurst = 50

	sshPeerSetPrefix = "live"

	// conntrackPickupTTL is how long mid-stream TCP packets are accepted after the table is written, so that connection tracking
	// picks up existing connections.
	conntrackPickupTTL = 15 * time.Minute
)

var (
	loopback4 = netip.MustParsePrefix("127.0.0.0/8")
	loopback6 = netip.MustParsePrefix("::1/128")
	linkLocal = netip.MustParsePrefix("fe80::/10")
)

// compiler builds a Ruleset from a Policy.
type compiler struct {
	p        Policy
	blockAll bool
	r        Ruleset
}

func (c *compiler) addSet(s Set) { c.r.Sets = append(c.r.Sets, s) }

// dropClauses registers counter and returns the clauses that count and drop a packet.
func (c *compiler) dropClauses(counter string) []clause {
	if !slices.Contains(c.r.Counters, counter) {
		c.r.Counters = append(c.r.Counters, counter)
	}
	if c.p.Log {
		return []clause{count(counter), goTo(chainRefuse)}
	}
	return []clause{count(counter), drop()}
}

func (c *compiler) dropRule(counter string, match ...clause) Rule {
	return rule(append(match, c.dropClauses(counter)...)...)
}

// pghaPortRules returns the rules for pgha's ports. They are stateless, so revoking an address also cuts its open connections.
func (c *compiler) pghaPortRules() []Rule {
	var rules []Rule
	api := namedPort{"api", c.p.Ports.API}
	if !c.blockAll {
		if c.p.Mark { // the chain drops every packet that it does not admit
			rules = append(rules, rule(markAdmitted()))
		}
		rules = append(rules, c.allowHosts("members", c.p.Members)...)
		for i, e := range c.p.Extra {
			if c.coversPghaPort(e) {
				rules = append(rules, c.compileCustomRule(i, e)...)
			}
		}
		rules = append(rules, c.nonMemberRules()...)
		if c.p.JoinOpen {
			rules = append(rules, c.joinRules(port(api.port))...)
		}
	}
	for _, n := range c.p.Ports.all() {
		refused := c.dropRule("drop_"+n.name, port(n.port))
		if c.blockAll || !c.p.JoinOpen || n != api { // otherwise only the counter is needed
			rules = append(rules, refused)
		}
	}
	return rules
}

// nonMemberRules admits clients, probes, former members and silent sites to their ports.
func (c *compiler) nonMemberRules() []Rule {
	p := c.p.Ports
	c.addSet(portSet("client_ports", p.Client()))
	c.addSet(portSet("probe_ports", p.Probe()))
	rules := c.allowNetworks("clients", c.p.Clients, portLookup("client_ports"))
	rules = append(rules, c.allowHosts("probes", c.p.Probes, portLookup("probe_ports"))...)
	if len(c.p.Former) > 0 && p.API != 0 {
		rules = append(rules, c.allowHosts("former", c.p.Former, port(p.API))...)
	}
	if len(c.p.SilentSites) > 0 && p.API != 0 {
		rules = append(rules, c.allowNetworks("sites", c.p.SilentSites, port(p.API))...)
	}
	return rules
}

// allowHosts returns rules that accept matching packets from addrs.
func (c *compiler) allowHosts(name string, addrs []netip.Addr, match ...clause) []Rule {
	c.addSet(hostSet(name+"4", false, addrs))
	c.addSet(hostSet(name+"6", true, addrs))
	return dualStackRules(name, append(match, accept()))
}

// allowNetworks returns rules that accept matching packets from networks.
func (c *compiler) allowNetworks(name string, networks []netip.Prefix, match ...clause) []Rule {
	c.addSet(networkSet(name+"4", false, networks))
	c.addSet(networkSet(name+"6", true, networks))
	return dualStackRules(name, append(match, accept()))
}

// dualStackRules returns one rule each for the IPv4 and IPv6 source sets of name.
func dualStackRules(name string, tail []clause) []Rule {
	return []Rule{
		rule(append([]clause{sourceInSet(name+"4", false)}, tail...)...),
		rule(append([]clause{sourceInSet(name+"6", true)}, tail...)...),
	}
}

// joinRules opens the API to all sources, with rate limits.
func (c *compiler) joinRules(api clause) []Rule {
	c.addSet(joinSourceSet("joining4", false))
	c.addSet(joinSourceSet("joining6", true))
	return []Rule{
		c.dropRule(counterJoin, api, synOnly(), overSourceLimit("joining4", false, 32, joinSourceRate, joinSourceBurst)),
		c.dropRule(counterJoin, api, synOnly(), overSourceLimit("joining6", true, joinSource6Bits, joinSourceRate, joinSourceBurst)),
		c.dropRule(counterJoin, api, synOnly(), overLimit(joinRate, joinBurst)),
		rule(api, accept()),
	}
}

func (c *compiler) coversPghaPort(e CustomRule) bool { return c.countPghaPorts(e) > 0 }

func (c *compiler) coversOtherPort(e CustomRule) bool {
	return int(e.Ports.Last)-int(e.Ports.First)+1 > c.countPghaPorts(e)
}

func (c *compiler) countPghaPorts(e CustomRule) int {
	n := 0
	for _, pghaPort := range c.p.Ports.all() {
		if e.Proto == ProtoTCP && e.Ports.contains(pghaPort.port) {
			n++
		}
	}
	return n
}

// compileCustomRule compiles e, the custom rule at index i.
func (c *compiler) compileCustomRule(i int, e CustomRule, more ...clause) []Rule {
	tail := []clause{accept()}
	if e.Action == ActionDeny {
		tail = c.dropClauses(counterDenied)
	}
	tail = slices.Concat([]clause{portRange(e.Proto, e.Ports)}, more, tail)
	if len(e.From) == 0 {
		return []Rule{rule(tail...)}
	}
	var rules []Rule
	for _, v6 := range []bool{false, true} {
		set := networkSet(fmt.Sprintf("extra%d_%s", i+1, familySuffix(v6)), v6, e.From)
		if len(set.Elements) == 0 {
			continue
		}
		// A rule that covers both pgha's and other ports already has its set.
		if !slices.ContainsFunc(c.r.Sets, func(s Set) bool { return s.Name == set.Name }) {
			c.addSet(set)
		}
		rules = append(rules, rule(append([]clause{sourceInSet(set.Name, v6)}, tail...)...))
	}
	return rules
}

func familySuffix(v6 bool) string {
	if v6 {
		return "6"
	}
	return "4"
}

// inputRules returns the rules for all inbound packets.
func (c *compiler) inputRules() []Rule {
	// Accept local traffic, such as from HAProxy to the local PostgreSQL.
	rules := []Rule{rule(loopback(), accept())}
	if c.p.Mode == ModeHost {
		// A loopback source address on another interface is never legitimate.
		rules = append(rules, c.dropRule(counterHost, sourceInPrefix(loopback4)), c.dropRule(counterHost, sourceInPrefix(loopback6)))
		rules = append(rules, c.sshPeerRules()...)
	}
	rules = append(rules, rule(portLookup("ports"), goTo(chainPgha)))
	rules = append(rules, c.heartbeatRules()...)
	if c.p.Mode == ModeHost {
		return append(rules, c.hostModeRules()...)
	}
	return append(rules, c.otherPortRules()...)
}

// heartbeatRules restricts heartbeats, which use UDP on the API port, to members.
func (c *compiler) heartbeatRules() []Rule {
	if c.p.Ports.API == 0 {
		return nil
	}
	to := portRange(ProtoUDP, PortRange{c.p.Ports.API, c.p.Ports.API})
	var rules []Rule
	if !c.blockAll {
		if c.p.Mark {
			rules = append(rules, rule(to, markAdmitted()))
		}
		rules = append(rules, dualStackRules("members", []clause{to, accept()})...)
	}
	return append(rules, c.dropRule("drop_contact", to))
}

// sshPeerRules keeps active SSH sessions alive. They must precede any rule that could drop these sessions.
func (c *compiler) sshPeerRules() []Rule {
	if len(c.p.SSH) == 0 {
		return nil
	}
	c.addSet(portSet("ssh_ports", c.p.SSH))
	if len(c.p.Live) == 0 || c.blockAll {
		return nil
	}
	c.addSet(withTimeout(hostSet(sshPeerSetPrefix+"4", false, c.p.Live), c.p.LiveFor))
	c.addSet(withTimeout(hostSet(sshPeerSetPrefix+"6", true, c.p.Live), c.p.LiveFor))
	return dualStackRules(sshPeerSetPrefix, []clause{portLookup("ssh_ports"), accept()})
}

// otherPortRules compiles the custom rules for ports that are not pgha's.
func (c *compiler) otherPortRules() []Rule {
	var rules []Rule
	for i, e := range c.p.Extra {
		if !c.coversOtherPort(e) {
			continue
		}
		var more []clause
		if c.p.Mode == ModePorts && e.Action == ActionDeny && e.Proto == ProtoTCP {
			// Without connection tracking, any packet but a SYN may be a reply on an outbound connection.
			more = append(more, synOnly())
		}
		rules = append(rules, c.compileCustomRule(i, e, more...)...)
	}
	return rules
}

// hostModeRules returns the ModeHost rules for packets that are not to pgha's ports.
func (c *compiler) hostModeRules() []Rule {
	c.addSet(conntrackPickupSet())
	c.addSet(icmpTypeSet("needed4", nftables.TypeICMPType, essentialICMPv4))
	c.addSet(icmpTypeSet("needed6", nftables.TypeICMP6Type, essentialICMPv6))
	rules := []Rule{
		rule(ctState("established,related", expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED), accept()),
		rule(notSYN(), protocolInSet("pick_up"), accept()), // nft 1.1 rejects the opposite order
		c.dropRule(counterHost, ctState("invalid", expr.CtStateBitINVALID)),
		rule(icmpTypeInSet("needed4", false), accept()),
		rule(icmpTypeInSet("needed6", true), accept()),
		rule(ping(false), limit(pingRate, pingBurst), accept()),
		rule(ping(true), limit(pingRate, pingBurst), accept()),
		// DHCP replies match no tracked request to the server.
		rule(udpPorts(67, 68), accept()),
		rule(sourceInPrefix(linkLocal), udpPorts(547, 546), accept()),
	}
	if !c.blockAll { // the bypass keeps the members' replies out of connection tracking
		rules = append(rules, dualStackRules("members", []clause{ctState("untracked", expr.CtStateBitUNTRACKED), accept()})...)
	}
	rules = append(rules, c.otherPortRules()...)
	switch {
	case len(c.p.SSH) == 0:
	case len(c.p.Managers) == 0:
		rules = append(rules, rule(portLookup("ssh_ports"), accept()))
	default:
		rules = append(rules, c.allowNetworks("managers", c.p.Managers, portLookup("ssh_ports"))...)
	}
	return append(rules, c.dropRule(counterHost))
}
