package cluster

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// FirewallModes are the known modes of the firewall, the default first.
var FirewallModes = []string{"ports", "host", "off"}

// Firewall are the settings of the nodes' firewalls: the cluster's, or what a
// single node has otherwise. The zero value is the default.
type Firewall struct {
	// Mode is one of FirewallModes; "" is the cluster's, and the cluster's default.
	Mode string `json:"mode,omitempty"`
	// Managers are the networks from where SSH is let in, in the mode "host"; none
	// means everywhere.
	Managers []netip.Prefix `json:"managers,omitempty"`
	// Rules are the operator's own, as "allow tcp/9100 from 10.0.0.0/8".
	Rules []string `json:"rules,omitempty"`
	// Log is "on" or "off"; "" is the cluster's, and the cluster's default is on.
	Log string `json:"log,omitempty"`
}

// Over returns what holds on a node that has f of its own, where the cluster has
// all: f's rules come on top, everything else instead.
func (f Firewall) Over(all Firewall) Firewall {
	if f.Mode == "" {
		f.Mode = all.Mode
	}
	if len(f.Managers) == 0 {
		f.Managers = all.Managers
	}
	if f.Log == "" {
		f.Log = all.Log
	}
	rules := slices.Clone(all.Rules)
	for _, r := range f.Rules {
		if !slices.Contains(rules, r) {
			rules = append(rules, r)
		}
	}
	f.Rules = rules
	return f
}

// IsZero says whether nothing is set.
func (f Firewall) IsZero() bool {
	return f.Mode == "" && f.Log == "" && len(f.Managers) == 0 && len(f.Rules) == 0
}

// validate reports what is wrong; whose names the node in errors.
func (f Firewall) validate(whose string) error {
	var errs []error
	if f.Mode != "" && !slices.Contains(FirewallModes, f.Mode) {
		errs = append(errs, fmt.Errorf("firewall mode %q%s is not known: use one of %s", f.Mode, whose, strings.Join(FirewallModes, ", ")))
	}
	if f.Log != "" && f.Log != "on" && f.Log != "off" {
		errs = append(errs, fmt.Errorf("firewall log %q%s is neither on nor off", f.Log, whose))
	}
	for _, p := range f.Managers {
		if !p.IsValid() || p != p.Masked() {
			errs = append(errs, fmt.Errorf("managers' network %s%s is not a network: did you mean %s", p, whose, p.Masked()))
		}
	}
	for _, r := range f.Rules {
		errs = append(errs, validateText("firewall rule"+whose, r))
	}
	return errors.Join(errs...)
}
