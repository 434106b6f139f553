package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// FirewallModes lists the firewall modes, default first.
var FirewallModes = []string{"ports", "host", "off"}

// Firewall holds the cluster-wide firewall settings, or one node's overrides. The zero value is the default.
type Firewall struct {
	// Mode is one of FirewallModes. Empty means the cluster-wide mode, or else the default.
	Mode string `json:"mode,omitempty"`
	// Managers are the networks that may connect by SSH in "host" mode. Empty means all networks.
	Managers []netip.Prefix `json:"managers,omitempty"`
	// Rules are the operator's rules, such as "allow tcp/9100 from 10.0.0.0/8".
	Rules []string `json:"rules,omitempty"`
	// Log is "on" or "off". Empty means the cluster-wide value, which defaults to on.
	Log string `json:"log,omitempty"`
}

// Over merges the node overrides f into the cluster-wide settings base. Rules are appended; any other field that is set replaces
// the value in base.
func (f Firewall) Over(base Firewall) Firewall {
	f.Mode, f.Log = cmp.Or(f.Mode, base.Mode), cmp.Or(f.Log, base.Log)
	if len(f.Managers) == 0 {
		f.Managers = base.Managers
	}
	rules := slices.Clone(base.Rules)
	for _, r := range f.Rules {
		if !slices.Contains(rules, r) {
			rules = append(rules, r)
		}
	}
	f.Rules = rules
	return f
}

// IsZero reports whether no field is set.
func (f Firewall) IsZero() bool {
	return f.Mode == "" && f.Log == "" && len(f.Managers) == 0 && len(f.Rules) == 0
}

// validate checks all fields. nodeSuffix identifies the node in errors.
func (f Firewall) validate(nodeSuffix string) error {
	var errs []error
	if f.Mode != "" && !slices.Contains(FirewallModes, f.Mode) {
		errs = append(errs,
			fmt.Errorf("firewall mode %q%s is not known: use one of %s", f.Mode, nodeSuffix, strings.Join(FirewallModes, ", ")))
	}
	if f.Log != "" && f.Log != "on" && f.Log != "off" {
		errs = append(errs, fmt.Errorf("firewall log %q%s is neither on nor off", f.Log, nodeSuffix))
	}
	for _, p := range f.Managers {
		if !p.IsValid() || p != p.Masked() {
			errs = append(errs, fmt.Errorf("management network %s%s is not a network: did you mean %s", p, nodeSuffix, p.Masked()))
		}
	}
	for _, r := range f.Rules {
		errs = append(errs, validateText("firewall rule"+nodeSuffix, r))
	}
	return errors.Join(errs...)
}
