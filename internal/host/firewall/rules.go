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
	// New connections to an API port that is open for joining, for all strangers
	// together: enough for people, too few to keep the TLS handshakes busy.
	joinRate  = 20 // a second
	joinBurst = 40

	// The same of each source, so that one that floods takes no other's place. A
	// source is an IPv4 address, and an IPv6 network of the size that a single
	// host is given.
	joinSourceRate  = 4 // a second
	joinSourceBurst = 12
	joinSource6Bits = 64
	// joinSources bounds the sources that the kernel keeps, each for joinForget
	// after its last packet. While there are more, the limit for all holds alone.
	joinSources = 65535
	joinForget  = time.Minute

	pingRate  = 20 // a second
	pingBurst = 50

	// setLive begins the names of the sets of SSH peers.
	setLive = "live"

	// pickUpFor is for how long after the table was written packets in the middle
	// of a TCP connection are let in, so that connection tracking learns of those
	// that were there before it.
	pickUpFor = 15 * time.Minute
)

var (
	loopback4 = netip.MustParsePrefix("127.0.0.0/8")
	loopback6 = netip.MustParsePrefix("::1/128")
	linkLocal = netip.MustParsePrefix("fe80::/10")
)

// compiler collects a ruleset.
type compiler struct {
	p    Policy
	shut bool
	r    Ruleset
}

func (c *compiler) set(s Set) { c.r.Sets = append(c.r.Sets, s) }

// refuse counts and drops.
func (c *compiler) refuse(counter string) []clause {
	if !slices.Contains(c.r.Counters, counter) {
		c.r.Counters = append(c.r.Counters, counter)
	}
	if c.p.Log {
		return []clause{count(counter), goTo(chainRefuse)}
	}
	return []clause{count(counter), drop()}
}

func (c *compiler) refused(counter string, match ...clause) Rule {
	return rule(append(match, c.refuse(counter)...)...)
}

// ours are the rules for packets to pgha's ports. They ask no connection
// tracking: who loses a permission loses open connections too.
func (c *compiler) ours() []Rule {
	var rules []Rule
	api := named{"api", c.p.Ports.API}
	if !c.shut {
		rules = append(rules, c.hosts("members", c.p.Members)...)
		for i, e := range c.p.Extra {
			if c.touches(e) {
				rules = append(rules, c.extra(i, e)...)
			}
		}
		rules = append(rules, c.guests()...)
		if c.p.JoinOpen {
			rules = append(rules, c.joining(port(api.port))...)
		}
	}
	for _, n := range c.p.Ports.all() {
		refused := c.refused("drop_"+n.name, port(n.port))
		if c.shut || !c.p.JoinOpen || n != api { // else the counter alone is wanted
			rules = append(rules, refused)
		}
	}
	return rules
}

// guests let in who may reach some of pgha's ports.
func (c *compiler) guests() []Rule {
	p := c.p.Ports
	c.set(portSet("client_ports", p.Client()))
	c.set(portSet("probe_ports", p.Probe()))
	rules := c.networks("clients", c.p.Clients, portLookup("client_ports"))
	rules = append(rules, c.hosts("probes", c.p.Probes, portLookup("probe_ports"))...)
	if len(c.p.Former) > 0 && p.API != 0 {
		rules = append(rules, c.hosts("former", c.p.Former, port(p.API))...)
	}
	return rules
}

// hosts let in senders with the addresses, where the packet matches.
func (c *compiler) hosts(name string, addrs []netip.Addr, match ...clause) []Rule {
	c.set(hostSet(name+"4", false, addrs))
	c.set(hostSet(name+"6", true, addrs))
	return both(name, append(match, accept()))
}

// networks let in senders out of the networks, where the packet matches.
func (c *compiler) networks(name string, networks []netip.Prefix, match ...clause) []Rule {
	c.set(networkSet(name+"4", false, networks))
	c.set(networkSet(name+"6", true, networks))
	return both(name, append(match, accept()))
}

// both makes a rule of each family's set of the name.
func both(name string, then []clause) []Rule {
	return []Rule{
		rule(append([]clause{source(name+"4", false)}, then...)...),
		rule(append([]clause{source(name+"6", true)}, then...)...),
	}
}

// joining opens the API to everyone, at a bounded rate.
func (c *compiler) joining(api clause) []Rule {
	c.set(sourceSet("joining4", false))
	c.set(sourceSet("joining6", true))
	return []Rule{
		c.refused(counterJoin, api, synOnly(), overSourceLimit("joining4", false, 32, joinSourceRate, joinSourceBurst)),
		c.refused(counterJoin, api, synOnly(), overSourceLimit("joining6", true, joinSource6Bits, joinSourceRate, joinSourceBurst)),
		c.refused(counterJoin, api, synOnly(), overLimit(joinRate, joinBurst)),
		rule(api, accept()),
	}
}

// touches reports whether a rule of the operator's is about a port of pgha's.
func (c *compiler) touches(e Extra) bool { return c.touched(e) > 0 }

// elsewhere reports whether it is about any other port.
func (c *compiler) elsewhere(e Extra) bool {
	return int(e.Ports.Last)-int(e.Ports.First)+1 > c.touched(e)
}

func (c *compiler) touched(e Extra) int {
	n := 0
	for _, ours := range c.p.Ports.all() {
		if e.Proto == ProtoTCP && e.Ports.has(ours.port) {
			n++
		}
	}
	return n
}

// extra are the rules for the operator's rule with the index i.
func (c *compiler) extra(i int, e Extra, more ...clause) []Rule {
	then := []clause{accept()}
	if e.Action == ActionDeny {
		then = c.refuse(counterDenied)
	}
	then = slices.Concat([]clause{portRange(e.Proto, e.Ports)}, more, then)
	if len(e.From) == 0 {
		return []Rule{rule(then...)}
	}
	var rules []Rule
	for _, v6 := range []bool{false, true} {
		set := networkSet(fmt.Sprintf("extra%d_%s", i+1, digit(v6)), v6, e.From)
		if len(set.Elements) == 0 {
			continue
		}
		// A rule that is about pgha's ports and others has its set already.
		if !slices.ContainsFunc(c.r.Sets, func(s Set) bool { return s.Name == set.Name }) {
			c.set(set)
		}
		rules = append(rules, rule(append([]clause{source(set.Name, v6)}, then...)...))
	}
	return rules
}

// digit ends the name of a family's set.
func digit(v6 bool) string {
	if v6 {
		return "6"
	}
	return "4"
}

// input are the rules for all packets to this host.
func (c *compiler) input() []Rule {
	// The host's own packets, HAProxy's to its neighbour PostgreSQL among them.
	rules := []Rule{rule(loopback(), accept())}
	if c.p.Mode == ModeHost {
		// From outside, nobody has an address of the loopback.
		rules = append(rules, c.refused(counterHost, from(loopback4)), c.refused(counterHost, from(loopback6)))
		rules = append(rules, c.live()...)
	}
	rules = append(rules, rule(portLookup("ports"), goTo(chainOurs)))
	rules = append(rules, c.contact()...)
	if c.p.Mode == ModeHost {
		return append(rules, c.host()...)
	}
	return append(rules, c.elsewhereRules()...)
}

// contact lets the members' hearts speak to each other, over UDP on the API's port, and
// nobody else.
func (c *compiler) contact() []Rule {
	if c.p.Ports.API == 0 {
		return nil
	}
	to := portRange(ProtoUDP, PortRange{c.p.Ports.API, c.p.Ports.API})
	var rules []Rule
	if !c.shut {
		rules = both("members", []clause{to, accept()})
	}
	return append(rules, c.refused("drop_contact", to))
}

// live lets SSH sessions in use go on. It comes before whatever could drop them.
func (c *compiler) live() []Rule {
	if len(c.p.SSH) == 0 {
		return nil
	}
	c.set(portSet("ssh_ports", c.p.SSH))
	if len(c.p.Live) == 0 || c.shut {
		return nil
	}
	c.set(timed(hostSet(setLive+"4", false, c.p.Live), c.p.LiveFor))
	c.set(timed(hostSet(setLive+"6", true, c.p.Live), c.p.LiveFor))
	return both(setLive, []clause{portLookup("ssh_ports"), accept()})
}

// elsewhereRules are the operator's rules for ports that are not pgha's.
func (c *compiler) elsewhereRules() []Rule {
	var rules []Rule
	for i, e := range c.p.Extra {
		if !c.elsewhere(e) {
			continue
		}
		var more []clause
		if c.p.Mode == ModePorts && e.Action == ActionDeny && e.Proto == ProtoTCP {
			// Without connection tracking, all but the first packet may be answers to
			// this host's own connections.
			more = append(more, synOnly())
		}
		rules = append(rules, c.extra(i, e, more...)...)
	}
	return rules
}

// host are the rules of the mode "host" for packets that are not to pgha's ports.
func (c *compiler) host() []Rule {
	c.set(pickUpSet())
	c.set(messageSet("needed4", nftables.TypeICMPType, needed4))
	c.set(messageSet("needed6", nftables.TypeICMP6Type, needed6))
	rules := []Rule{
		rule(state("established,related", expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED), accept()),
		rule(notSYN(), protocol("pick_up"), accept()), // nft 1.1 rejects the opposite order
		c.refused(counterHost, state("invalid", expr.CtStateBitINVALID)),
		rule(icmp("needed4", false), accept()),
		rule(icmp("needed6", true), accept()),
		rule(ping(false), limit(pingRate, pingBurst), accept()),
		rule(ping(true), limit(pingRate, pingBurst), accept()),
		// What a DHCP server sends answers no packet that was sent to it.
		rule(udpPorts(67, 68), accept()),
		rule(from(linkLocal), udpPorts(547, 546), accept()),
	}
	rules = append(rules, c.elsewhereRules()...)
	switch {
	case len(c.p.SSH) == 0:
	case len(c.p.Managers) == 0:
		rules = append(rules, rule(portLookup("ssh_ports"), accept()))
	default:
		rules = append(rules, c.networks("managers", c.p.Managers, portLookup("ssh_ports"))...)
	}
	return append(rules, c.refused(counterHost))
}
