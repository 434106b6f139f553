package firewall

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
)

// The values of [CustomRule.Action].
const (
	ActionAllow = "allow"
	ActionDeny  = "deny"
)

// The values of [CustomRule.Proto].
const (
	ProtoTCP = "tcp"
	ProtoUDP = "udp"
)

const (
	customRuleExample = "allow tcp/9100 from 10.0.0.0/8 # node exporter"
	maxCommentBytes   = 200
)

// PortRange is a range of ports, both ends included.
type PortRange struct {
	First, Last uint16
}

// String returns "9100" or "9100-9110".
func (r PortRange) String() string {
	if r.First == r.Last {
		return fmt.Sprint(r.First)
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

func (r PortRange) contains(port uint16) bool { return r.First <= port && port <= r.Last }

// CustomRule is a firewall rule defined by the operator.
type CustomRule struct {
	// Action is ActionAllow or ActionDeny.
	Action string
	// Proto is ProtoTCP or ProtoUDP.
	Proto string
	// Ports are the destination ports on this host.
	Ports PortRange
	// From lists the source networks; empty means any source.
	From []netip.Prefix
	// Comment is the operator's own text, one line.
	Comment string
}

// ParseCustomRule parses a rule such as:
//
//	allow tcp/9100 from 10.0.0.0/8, 2001:db8::/32 # node exporter
//	deny udp/5000-5100
//
// The error quotes the rule and names the problem.
func ParseCustomRule(s string) (CustomRule, error) {
	e, err := parseCustomRule(s)
	if err == nil {
		err = e.validate()
	}
	if err != nil {
		return CustomRule{}, fmt.Errorf("firewall rule %q: %w", s, err)
	}
	return e, nil
}

func parseCustomRule(s string) (CustomRule, error) {
	var e CustomRule
	s, comment, _ := strings.Cut(s, "#")
	e.Comment = strings.TrimSpace(comment)
	words := strings.Fields(s)
	if len(words) < 2 {
		return e, fmt.Errorf("the rule is incomplete: use a form such as %q", customRuleExample)
	}
	e.Action = words[0]
	proto, ports, ok := strings.Cut(words[1], "/")
	if !ok {
		return e, fmt.Errorf("%q is not a protocol and port: use a form such as tcp/9100 or udp/5000-5100", words[1])
	}
	if ports == "tcp" || ports == "udp" { // as ufw and firewalld write it
		proto, ports = ports, proto
	}
	e.Proto = proto
	var err error
	e.Ports, err = parsePorts(ports)
	if err != nil {
		return e, err
	}
	if len(words) == 2 {
		return e, nil
	}
	if words[2] != "from" {
		return e, fmt.Errorf("%q is not expected: after the port, use \"from\" and networks, or # and a comment", words[2])
	}
	for text := range strings.SplitSeq(strings.Join(words[3:], " "), ",") {
		network, err := parseNetwork(strings.TrimSpace(text))
		if err != nil {
			return e, err
		}
		e.From = append(e.From, network)
	}
	return e, nil
}

func parsePorts(s string) (PortRange, error) {
	first, last, isRange := strings.Cut(s, "-")
	if !isRange {
		last = first
	}
	var r PortRange
	for i, text := range []string{first, last} {
		n, err := strconv.ParseUint(text, 10, 64)
		switch {
		case err != nil && !errors.Is(err, strconv.ErrRange):
			return r, fmt.Errorf("%q is not a port: use a number from 1 to 65535, or a range such as 5000-5100", s)
		case err != nil || n < 1 || n > 65535:
			return r, fmt.Errorf("port %s is out of range: use 1 to 65535", text)
		}
		*[]*uint16{&r.First, &r.Last}[i] = uint16(n)
	}
	return r, nil
}

// parseNetwork reads a network in CIDR notation or a single address.
func parseNetwork(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" {
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	p, err := netip.ParsePrefix(s)
	if err != nil {
		return p, fmt.Errorf("%q is not a network: use an IP address, or a network such as 10.0.0.0/8", s)
	}
	return p, nil
}

// validate checks the rule in isolation.
func (c CustomRule) validate() error {
	switch {
	case c.Action != ActionAllow && c.Action != ActionDeny:
		return fmt.Errorf("%q is not an action: use allow or deny", c.Action)
	case c.Proto != ProtoTCP && c.Proto != ProtoUDP:
		return fmt.Errorf("%q is not a supported protocol: use tcp or udp", c.Proto)
	case c.Ports.First == 0 || c.Ports.Last == 0:
		return errors.New("port 0 is out of range: use 1 to 65535")
	case c.Ports.First > c.Ports.Last:
		return fmt.Errorf("port range %s runs backwards: write %d-%d", c.Ports, c.Ports.Last, c.Ports.First)
	case len(c.Comment) > maxCommentBytes:
		return fmt.Errorf("the comment has %d bytes: use at most %d", len(c.Comment), maxCommentBytes)
	case strings.TrimSpace(c.Comment) != c.Comment, strings.ContainsFunc(c.Comment, func(r rune) bool { return !unicode.IsPrint(r) }):
		return errors.New("the comment has unprintable characters or surrounding white space: remove them")
	}
	for _, f := range c.From {
		if err := checkPrefix("network", f); err != nil {
			return err
		}
		if f.Masked() != f {
			return fmt.Errorf("%s has host bits set: use %s or %s", f, f.Masked(), f.Addr())
		}
	}
	return nil
}

// String returns the rule in the syntax of ParseCustomRule.
func (c CustomRule) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s/%s", c.Action, c.Proto, c.Ports)
	for i, f := range c.From {
		separator := ", "
		if i == 0 {
			separator = " from "
		}
		b.WriteString(separator)
		if f.IsSingleIP() {
			b.WriteString(f.Addr().String())
		} else {
			b.WriteString(f.String())
		}
	}
	if c.Comment != "" {
		b.WriteString(" # " + c.Comment)
	}
	return b.String()
}

// covers reports whether every packet that o matches is matched by e too.
func (c CustomRule) covers(o CustomRule) bool {
	if c.Proto != o.Proto || o.Ports.First < c.Ports.First || o.Ports.Last > c.Ports.Last {
		return false
	}
	if len(c.From) == 0 {
		return true
	}
	covering := append(aggregate(c.From, false), aggregate(c.From, true)...)
	from := append(aggregate(o.From, false), aggregate(o.From, true)...)
	for _, r := range from {
		inside := false
		for _, m := range covering {
			inside = inside || m.first.Compare(r.first) <= 0 && r.last.Compare(m.last) <= 0 && m.first.Is6() == r.first.Is6()
		}
		if !inside {
			return false
		}
	}
	return len(o.From) > 0
}

// checkCustomRules validates the custom rules against each other and the rest of the policy.
func (p Policy) checkCustomRules() error {
	for i, e := range p.Extra {
		err := e.validate()
		if err == nil && e.Action == ActionDeny && e.Proto == ProtoTCP {
			err = p.checkDeny(e)
		}
		for _, earlier := range p.Extra[:i] {
			if err != nil || !earlier.covers(e) {
				continue
			}
			if earlier.Action == e.Action {
				err = fmt.Errorf("is already covered by %q: remove the redundant rule", earlier)
			} else {
				err = fmt.Errorf("contradicts %q, which comes first and always wins: put this rule before it, or leave one out", earlier)
			}
		}
		if err != nil {
			return fmt.Errorf("firewall rule %q: %w", e, err)
		}
	}
	return nil
}

// checkDeny rejects a deny rule that would cut off a member or all SSH access.
func (p Policy) checkDeny(e CustomRule) error {
	clusterPorts := map[string]bool{"postgres": true, "patroni": true, "etcdclient": true, "etcdpeer": true, "api": true}
	for _, n := range p.Ports.all() {
		if !e.Ports.contains(n.port) {
			continue
		}
		if len(e.From) == 0 && clusterPorts[n.name] {
			return fmt.Errorf("port %d (%s) must stay open between members: leave the port out; pgha already blocks it for other hosts", n.port, n.name)
		}
		for _, m := range p.Members {
			for _, f := range e.From {
				if f.Contains(m.Unmap()) {
					return fmt.Errorf("network %s contains the member %s, which has to reach port %d (%s): "+
						"specify networks without members",
						f, m.Unmap(), n.port, n.name)
				}
			}
		}
	}
	for _, port := range p.SSH {
		if p.Mode == ModeHost && len(e.From) == 0 && e.Ports.contains(port) {
			return fmt.Errorf("the rule would block all SSH access on port %d: list the allowed networks as managers instead", port)
		}
	}
	return nil
}
