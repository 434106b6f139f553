package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
)

// Keys of the firewall's settings.
const (
	KeyFirewallMode     = "firewall.mode"
	KeyFirewallManagers = "firewall.managers"
	KeyFirewallRules    = "firewall.rules"
	KeyFirewallLog      = "firewall.log"
)

// FirewallPrefix begins the key of a setting of the firewall, which a single node
// may have otherwise, the witness too.
const FirewallPrefix = "firewall."

// firewallSetting is a setting of the firewall, the cluster's or one node's.
type firewallSetting struct {
	key, help string
	list      bool
	separator string
	usual     string // of the cluster where it is not set
	get       func(cluster.Firewall) []string
	set       func(*cluster.Firewall, []string) error
}

var firewallSettings = []firewallSetting{
	{
		key: KeyFirewallMode, usual: cluster.FirewallModes[0],
		help: "ports: guard pgha's ports; host: refuse everything else too (pgha firewall apply); off",
		get:  func(f cluster.Firewall) []string { return some(f.Mode) },
		set: func(f *cluster.Firewall, v []string) error {
			f.Mode = strings.Join(v, " ")
			if f.Mode != "" && !slices.Contains(cluster.FirewallModes, f.Mode) {
				return fmt.Errorf("firewall.mode: %q is no mode: use one of %s", f.Mode, strings.Join(cluster.FirewallModes, ", "))
			}
			return nil
		},
	},
	{
		key: KeyFirewallManagers, list: true, separator: ",",
		help: "networks from where SSH is let in, in the mode host; none is everywhere",
		get:  func(f cluster.Firewall) []string { return Texts(f.Managers) },
		set: func(f *cluster.Firewall, v []string) (err error) {
			f.Managers, err = each(v, func(t string) (netip.Prefix, error) {
				p, err := netip.ParsePrefix(t)
				if a, errAddr := netip.ParseAddr(t); errAddr == nil && a.Zone() == "" && !a.Is4In6() {
					return netip.PrefixFrom(a, a.BitLen()), nil
				}
				switch {
				case err != nil || p.Addr().Is4In6():
					return p, fmt.Errorf("firewall.managers: %q is not a network: write it as 10.0.0.0/16 or 2001:db8::/48", t)
				case p != p.Masked():
					return p, fmt.Errorf("firewall.managers: %s is not a network: did you mean %s", p, p.Masked())
				}
				return p, nil
			})
			return err
		},
	},
	{
		key: KeyFirewallRules, list: true, separator: ";",
		help: "your rules: allow|deny tcp|udp/PORT[-PORT] [from NETWORK, ...] [# comment]",
		get:  func(f cluster.Firewall) []string { return f.Rules },
		set: func(f *cluster.Firewall, v []string) (err error) {
			f.Rules, err = each(v, CanonicalRule)
			return err
		},
	},
	{
		key: KeyFirewallLog, usual: "on", help: "off: dropped packets are counted and not logged",
		get: func(f cluster.Firewall) []string { return some(f.Log) },
		set: func(f *cluster.Firewall, v []string) error {
			switch f.Log = strings.Join(v, " "); f.Log {
			case "on", "off", "":
				return nil
			}
			return fmt.Errorf("firewall.log is on or off, not %q", f.Log)
		},
	},
}

func some(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

// CanonicalRule writes a rule as the firewall would.
func CanonicalRule(s string) (string, error) {
	e, err := firewall.ParseCustomRule(s)
	if err != nil {
		return "", err
	}
	return e.String(), nil
}

// asSetting is the setting of the cluster.
func (x firewallSetting) asSetting() setting {
	return setting{
		key: x.key, help: x.help, list: x.list, separator: x.separator,
		get: func(s cluster.Settings) []string {
			if v := x.get(s.Firewall); len(v) > 0 {
				return v
			}
			return some(x.usual)
		},
		set: func(s *cluster.Settings, v []string) error {
			if len(v) == 1 && v[0] == x.usual { // so that the default is one value
				v = nil
			}
			return x.set(&s.Firewall, v)
		},
	}
}

// text is what a node has of its own, "" for nothing.
func (x firewallSetting) text(f cluster.Firewall) string {
	return strings.Join(x.get(f), x.separator+" ")
}

func init() {
	for _, x := range firewallSettings {
		settings = append(settings, x.asSetting())
	}
}

// changeNodeFirewall changes what a node's firewall has otherwise.
func changeNodeFirewall(s *cluster.Settings, node string, c Change) error {
	i := slices.IndexFunc(firewallSettings, func(x firewallSetting) bool { return x.key == c.Key })
	if i < 0 {
		return unknownKey(c.Key)
	}
	x, n := firewallSettings[i], s.Nodes[node]
	next, err := x.asSetting().changed(x.get(n.Firewall), normalRules(c))
	if err != nil {
		return err
	}
	n.Firewall.Managers, n.Firewall.Rules = slices.Clone(n.Firewall.Managers), slices.Clone(n.Firewall.Rules)
	if err := x.set(&n.Firewall, next); err != nil {
		return err
	}
	putNode(s, node, n)
	return nil
}

// normalRules writes rules of a change as they are stored, so that one is found
// however it is typed.
func normalRules(c Change) Change {
	if c.Key != KeyFirewallRules {
		return c
	}
	var out []string
	for v := range strings.SplitSeq(c.Value, ";") {
		if rule, err := CanonicalRule(strings.Join(strings.Fields(v), " ")); err == nil {
			v = rule
		}
		out = append(out, v)
	}
	c.Value = strings.Join(out, ";")
	return c
}

// Firewalls are all that settings say of firewalls: the cluster's, and the
// nodes' own by name.
type Firewalls struct {
	All   cluster.Firewall            `json:"all,omitzero"`
	Nodes map[string]cluster.Firewall `json:"nodes,omitempty"`
}

// FirewallsOf returns what settings say of firewalls.
func FirewallsOf(s cluster.Settings) Firewalls {
	p := Firewalls{All: s.Firewall}
	for name, n := range s.Nodes {
		if !n.Firewall.IsZero() {
			if p.Nodes == nil {
				p.Nodes = map[string]cluster.Firewall{}
			}
			p.Nodes[name] = n.Firewall
		}
	}
	return p
}

// Into returns settings whose firewalls are p.
func (p Firewalls) Into(s cluster.Settings) cluster.Settings {
	s = cloneSettings(s)
	s.Firewall = p.All
	for name, n := range s.Nodes {
		n.Firewall = cluster.Firewall{}
		putNode(&s, name, n)
	}
	for name, f := range p.Nodes {
		n := s.Nodes[name]
		n.Firewall = f
		putNode(&s, name, n)
	}
	return s
}

// Of is what holds on a node. fileMode is what its own pgha.yml says, which goes
// first where it says anything.
func (p Firewalls) Of(name, fileMode string) cluster.Firewall {
	f := p.Nodes[name].Over(p.All)
	if fileMode == FirewallOff {
		f.Mode = FirewallOff
	}
	if f.Mode == "" {
		f.Mode = cluster.FirewallModes[0]
	}
	return f
}

// NeedsTrial refuses, where settings are changed without a trial, what could shut
// an operator out of a host.
func NeedsTrial(before, next cluster.Settings, nodes []string) error {
	old, new := FirewallsOf(before), FirewallsOf(next)
	for _, name := range nodes {
		if OnlyOpens(old.Of(name, ""), new.Of(name, "")) {
			continue
		}
		return fmt.Errorf("this changes the firewall of %s so that it could shut you out, and has to be tried first: pgha firewall plan, then pgha firewall apply", name)
	}
	return nil
}

// OnlyOpens says that a change of the firewall's settings takes nothing away that
// somebody could need to reach a host. Without the mode host only pgha's own ports
// are guarded, and what the operator denies: an allow counts then for what it
// keeps from a deny.
func OnlyOpens(old, next cluster.Firewall) bool {
	if next.Mode == FirewallOff {
		return true
	}
	isDeny := func(r string) bool { return strings.HasPrefix(r, firewall.ActionDeny) }
	denies := slices.ContainsFunc(next.Rules, isDeny)
	if next.Mode != FirewallHost && !denies {
		return true
	}
	kept, gone := split(old.Rules, next.Rules)
	still, added := split(next.Rules, old.Rules)
	if slices.ContainsFunc(gone, func(r string) bool { return !isDeny(r) }) {
		return false // an allow that is there no more
	}
	// The first rule that matches decides: a deny that has come before an allow shuts.
	if denies && (old.Mode == FirewallOff || slices.ContainsFunc(added, isDeny) || !slices.Equal(kept, still)) {
		return false
	}
	if next.Mode != FirewallHost {
		return true
	}
	return old.Mode == FirewallHost && (len(next.Managers) == 0 || covers(next.Managers, old.Managers))
}

// split parts the rules into those that are among others too, and those that are not.
func split(rules, others []string) (in, out []string) {
	for _, r := range rules {
		if slices.Contains(others, r) {
			in = append(in, r)
		} else {
			out = append(out, r)
		}
	}
	return in, out
}

// covers says whether every network of b, which is not empty, lies in one of a.
func covers(a, b []netip.Prefix) bool {
	for _, p := range b {
		if !slices.ContainsFunc(a, func(q netip.Prefix) bool { return q.Bits() <= p.Bits() && q.Contains(p.Addr()) }) {
			return false
		}
	}
	return len(b) > 0
}
