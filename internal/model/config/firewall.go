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

// FirewallPrefix is the key prefix of the firewall settings, which any node, including a witness, may override.
const FirewallPrefix = "firewall."

// firewallSetting defines a firewall setting, cluster-wide or per node.
type firewallSetting struct {
	key, help    string
	list         bool
	separator    string
	defaultValue string // cluster-wide default
	get          func(cluster.Firewall) []string
	set          func(*cluster.Firewall, []string) error
}

var firewallSettings = []firewallSetting{
	{
		key: KeyFirewallMode, defaultValue: cluster.FirewallModes[0],
		help: "ports: protect pgha's ports; host: also block all other inbound traffic (pgha firewall apply); off",
		get:  func(f cluster.Firewall) []string { return sliceOrNil(f.Mode) },
		set: func(f *cluster.Firewall, v []string) error {
			f.Mode = strings.Join(v, " ")
			if f.Mode != "" && !slices.Contains(cluster.FirewallModes, f.Mode) {
				return fmt.Errorf("firewall.mode: %q is not a valid mode: use one of %s", f.Mode, strings.Join(cluster.FirewallModes, ", "))
			}
			return nil
		},
	},
	{
		key: KeyFirewallManagers, list: true, separator: ",",
		help: "networks that may connect by SSH in host mode; empty allows all",
		get:  func(f cluster.Firewall) []string { return Strings(f.Managers) },
		set: func(f *cluster.Firewall, v []string) (err error) {
			f.Managers, err = parseAll(v, func(t string) (netip.Prefix, error) {
				p, err := netip.ParsePrefix(t)
				if a, errAddr := netip.ParseAddr(t); errAddr == nil && a.Zone() == "" && !a.Is4In6() {
					return netip.PrefixFrom(a, a.BitLen()), nil
				}
				switch {
				case err != nil || p.Addr().Is4In6():
					return p, fmt.Errorf("firewall.managers: %q is not a network: use a form such as 10.0.0.0/16 or 2001:db8::/48", t)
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
		help: "custom rules: allow|deny tcp|udp/PORT[-PORT] [from NETWORK, ...] [# comment]",
		get:  func(f cluster.Firewall) []string { return f.Rules },
		set: func(f *cluster.Firewall, v []string) (err error) {
			f.Rules, err = parseAll(v, CanonicalRule)
			return err
		},
	},
	{
		key: KeyFirewallLog, defaultValue: "on", help: "off: dropped packets are counted but not logged",
		get: func(f cluster.Firewall) []string { return sliceOrNil(f.Log) },
		set: func(f *cluster.Firewall, v []string) error {
			f.Log = strings.Join(v, " ")
			switch f.Log {
			case "on", "off", "":
				return nil
			}
			return fmt.Errorf("firewall.log must be on or off, not %q", f.Log)
		},
	},
}

func sliceOrNil(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

// CanonicalRule returns a firewall rule in canonical form.
func CanonicalRule(s string) (string, error) {
	e, err := firewall.ParseCustomRule(s)
	if err != nil {
		return "", err
	}
	return e.String(), nil
}

// asSetting returns f as a cluster-wide setting.
func (f firewallSetting) asSetting() setting {
	return setting{
		key: f.key, help: f.help, list: f.list, separator: f.separator,
		get: func(s cluster.Settings) []string {
			if v := f.get(s.Firewall); len(v) > 0 {
				return v
			}
			return sliceOrNil(f.defaultValue)
		},
		set: func(s *cluster.Settings, v []string) error {
			if len(v) == 1 && v[0] == f.defaultValue { // always store the default as unset
				v = nil
			}
			return f.set(&s.Firewall, v)
		},
	}
}

// format returns the setting's value in values, or "" if it is unset.
func (f firewallSetting) format(values cluster.Firewall) string {
	return strings.Join(f.get(values), f.separator+" ")
}

func init() {
	for _, x := range firewallSettings {
		settings = append(settings, x.asSetting())
	}
}

// changeNodeFirewall changes a node's firewall overrides.
func changeNodeFirewall(s *cluster.Settings, node string, c Change) error {
	i := slices.IndexFunc(firewallSettings, func(x firewallSetting) bool { return x.key == c.Key })
	if i < 0 {
		return unknownKey(c.Key)
	}
	x, n := firewallSettings[i], s.Nodes[node]
	next, err := x.asSetting().applyChange(x.get(n.Firewall), normalizeRules(c))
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

// normalizeRules canonicalizes the rules in c, so that they match stored rules however they were typed.
func normalizeRules(c Change) Change {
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

// Firewalls holds the cluster-wide firewall settings and the overrides by node name.
type Firewalls struct {
	All   cluster.Firewall            `json:"all,omitzero"`
	Nodes map[string]cluster.Firewall `json:"nodes,omitempty"`
}

// FirewallsOf extracts the firewall settings from s.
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

// ApplyTo returns s with its firewall settings replaced by f.
func (f Firewalls) ApplyTo(s cluster.Settings) cluster.Settings {
	s = cloneSettings(s)
	s.Firewall = f.All
	for name, n := range s.Nodes {
		n.Firewall = cluster.Firewall{}
		putNode(&s, name, n)
	}
	for name, values := range f.Nodes {
		n := s.Nodes[name]
		n.Firewall = values
		putNode(&s, name, n)
	}
	return s
}

// ForNode returns a node's effective settings. fileMode is the mode in its pgha.yml, where FirewallOff takes precedence.
func (f Firewalls) ForNode(name, fileMode string) cluster.Firewall {
	values := f.Nodes[name].Over(f.All)
	if fileMode == FirewallOff {
		values.Mode = FirewallOff
	}
	if values.Mode == "" {
		values.Mode = cluster.FirewallModes[0]
	}
	return values
}

// CheckLockoutRisk returns an error if the change could lock an operator out of a host and therefore needs a firewall trial.
func CheckLockoutRisk(before, next cluster.Settings, nodes []string) error {
	old, new := FirewallsOf(before), FirewallsOf(next)
	for _, name := range nodes {
		if IsLockoutSafe(old.ForNode(name, ""), new.ForNode(name, "")) {
			continue
		}
		return fmt.Errorf("this change to the firewall of %s could lock you out, so it needs a trial run: pgha firewall plan, "+
			"then pgha firewall apply", name)
	}
	return nil
}

// IsLockoutSafe reports whether a firewall change preserves all access that may be needed to reach a host. Outside host mode,
// only pgha's ports and the operator's deny rules are filtered, so an allow rule matters only as an exception to a deny rule.
func IsLockoutSafe(old, next cluster.Firewall) bool {
	if next.Mode == FirewallOff {
		return true
	}
	isDeny := func(r string) bool { return strings.HasPrefix(r, firewall.ActionDeny) }
	hasDeny := slices.ContainsFunc(next.Rules, isDeny)
	if next.Mode != FirewallHost && !hasDeny {
		return true
	}
	commonOld, removed := partitionRules(old.Rules, next.Rules)
	commonNext, added := partitionRules(next.Rules, old.Rules)
	if slices.ContainsFunc(removed, func(r string) bool { return !isDeny(r) }) {
		return false // an allow rule was removed
	}
	// The first matching rule wins, so a deny that is placed before an allow blocks traffic.
	if hasDeny && (old.Mode == FirewallOff || slices.ContainsFunc(added, isDeny) || !slices.Equal(commonOld, commonNext)) {
		return false
	}
	if next.Mode != FirewallHost {
		return true
	}
	return old.Mode == FirewallHost && (len(next.Managers) == 0 || covers(next.Managers, old.Managers))
}

// partitionRules splits rules by whether others contains them.
func partitionRules(rules, others []string) (in, out []string) {
	for _, r := range rules {
		if slices.Contains(others, r) {
			in = append(in, r)
		} else {
			out = append(out, r)
		}
	}
	return in, out
}

// covers reports whether b is not empty and each of its networks lies within a network of a.
func covers(a, b []netip.Prefix) bool {
	for _, p := range b {
		if !slices.ContainsFunc(a, func(q netip.Prefix) bool { return q.Bits() <= p.Bits() && q.Contains(p.Addr()) }) {
			return false
		}
	}
	return len(b) > 0
}
