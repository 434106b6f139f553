package config

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/xrash/smetrics"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// ParameterPrefix is the key prefix of PostgreSQL parameters.
const ParameterPrefix = "postgresql."

// KeyMemory is the key of a node's memory size, which is not a PostgreSQL parameter.
const KeyMemory = "memory"

// Values of Change.Op.
const (
	ChangeSet    = ""
	ChangeUnset  = "unset"
	ChangeAdd    = "add"    // to a list
	ChangeRemove = "remove" // from a list
)

// Change is a request to change one setting.
type Change struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	Op    string `json:"op,omitempty"`
}

// Diff holds the old and new values of one setting.
type Diff struct {
	Node string `json:"node,omitempty"` // empty if cluster-wide
	Key  string `json:"key"`
	Old  string `json:"old"` // "" = not set
	New  string `json:"new"`
}

// String formats the difference on one line.
func (d Diff) String() string {
	key := d.Key
	if d.Node != "" {
		key += " on " + d.Node
	}
	orUnset := func(s string) string {
		if s == "" {
			return "(not set)"
		}
		return s
	}
	return fmt.Sprintf("%s: %s -> %s", key, orUnset(d.Old), orUnset(d.New))
}

// FormatDiffs formats each difference with [Diff.String].
func FormatDiffs(diff []Diff) []string {
	var out []string
	for _, d := range diff {
		out = append(out, d.String())
	}
	return out
}

// setting defines a cluster-wide setting other than a PostgreSQL parameter. get and set use string values, of which a list has any number.
type setting struct {
	key, help string
	list      bool
	separator string // between list items on the command line
	get       func(cluster.Settings) []string
	set       func(*cluster.Settings, []string) error
}

var settings = []setting{
	{
		key: "profile", help: "failover timeouts for the whole cluster: " + strings.Join(cluster.Profiles, ", "),
		get: func(s cluster.Settings) []string { return []string{s.Profile} },
		set: func(s *cluster.Settings, v []string) error {
			s.Profile = cluster.Profiles[0]
			if len(v) > 0 {
				s.Profile = v[0]
			}
			return validateProfile(s.Profile)
		},
	},
	{
		key: "async", help: "on: commits do not wait for a replica, and a failover may lose the most recent commits",
		get: func(s cluster.Settings) []string { return onOff(s.Async) },
		set: func(s *cluster.Settings, v []string) error {
			switch strings.Join(v, " ") {
			case "on", "async", "true", "yes":
				s.Async = true
			case "off", "sync", "false", "no", "":
				s.Async = false
			default:
				return fmt.Errorf("async must be on or off, not %q", v[0])
			}
			return nil
		},
	},
	{
		key: "strict", help: "on: a commit is acknowledged only once a replica has it, so writes wait while no replica is in sync",
		get: func(s cluster.Settings) []string { return onOff(s.Strict) },
		set: func(s *cluster.Settings, v []string) error { return setSwitch(&s.Strict, "strict", v) },
	},
	{
		key: "md5", help: "on: a role whose password is still stored as MD5 may log in with it; all other roles use scram-sha-256",
		get: func(s cluster.Settings) []string { return onOff(s.MD5) },
		set: func(s *cluster.Settings, v []string) error { return setSwitch(&s.MD5, "md5", v) },
	},
	{
		key: "clients", help: "networks that applications connect from; the firewall blocks all other clients", list: true, separator: ",",
		get: func(s cluster.Settings) []string { return Strings(s.ClientNets) },
		set: func(s *cluster.Settings, v []string) (err error) {
			if len(v) == 0 {
				return fmt.Errorf("clients cannot be empty: no application could connect (0.0.0.0/0 allows all IPv4 addresses)")
			}
			s.ClientNets, err = parseAll(v, func(t string) (netip.Prefix, error) {
				p, err := netip.ParsePrefix(t)
				if err != nil || p.Addr().Is4In6() {
					return p, fmt.Errorf("clients: %q is not a network: use a form such as 10.0.0.0/16, or 10.0.0.7/32 for one host", t)
				}
				return p, nil
			})
			return err
		},
	},
	{
		key: "probes", help: "source addresses of load balancer health checks", list: true, separator: ",",
		get: func(s cluster.Settings) []string { return Strings(s.ProbeAddrs) },
		set: func(s *cluster.Settings, v []string) (err error) {
			s.ProbeAddrs, err = parseAll(v, func(t string) (netip.Addr, error) {
				a, err := netip.ParseAddr(t)
				if err != nil || a.Zone() != "" {
					return a, fmt.Errorf("probes: %q is not an IP address", t)
				}
				return a.Unmap(), nil
			})
			return err
		},
	},
	{
		key: "san", help: "additional names and addresses in the certificates, such as the load balancer's", list: true, separator: ",",
		get: func(s cluster.Settings) []string { return s.SANs },
		set: func(s *cluster.Settings, v []string) (err error) {
			s.SANs, err = parseAll(v, cluster.ParseSAN)
			return err
		},
	},
	{
		key: "floating", help: "a free IP address in the data nodes' network that follows the primary; one per site", list: true, separator: ",",
		get: func(s cluster.Settings) []string { return Strings(s.Floating) },
		set: func(s *cluster.Settings, v []string) (err error) {
			s.Floating, err = parseAll(v, cluster.ParseFloating)
			return err
		},
	},
	{
		key: "drain", help: "how long an open transaction may continue before a planned switchover terminates it: 0s to 1m",
		get: func(s cluster.Settings) []string { return []string{s.DrainFor(DefaultDrain).String()} },
		set: func(s *cluster.Settings, v []string) error {
			text := strings.Join(v, " ")
			d, err := cluster.ParseDrain(text)
			if s.Drain = ""; text != "" && d != DefaultDrain {
				s.Drain = d.String()
			}
			return err
		},
	},
	{
		key: "pooler", help: "PgBouncer in front of PostgreSQL on port 5432: off, " +
			"transaction (connections survive a switchover) or session",
		get: func(s cluster.Settings) []string { return []string{cmp.Or(s.Pooler, "off")} },
		set: func(s *cluster.Settings, v []string) error {
			s.Pooler = strings.Join(v, " ")
			if s.Pooler == "off" {
				s.Pooler = ""
			}
			return cluster.ValidatePooler(s.Pooler)
		},
	},
	{
		key: "direct_port", help: "a port that connects to the primary without the pooler, for migrations and pg_dump: off, " +
			"or a port such as 5434",
		get: func(s cluster.Settings) []string {
			if s.DirectPort == 0 {
				return []string{"off"}
			}
			return []string{fmt.Sprint(s.DirectPort)}
		},
		set: func(s *cluster.Settings, v []string) (err error) {
			s.DirectPort, err = cluster.ParseDirectPort(strings.Join(v, " "))
			return err
		},
	},
	{
		key: "host_events", help: "azure: poll Azure's Scheduled Events, and move clients and the primary before a host is paused; or off",
		get: func(s cluster.Settings) []string { return []string{cmp.Or(s.HostEvents, "off")} },
		set: func(s *cluster.Settings, v []string) error {
			switch value := strings.Join(v, " "); value {
			case "", "off":
				s.HostEvents = ""
			case "azure":
				s.HostEvents = value
			default:
				return fmt.Errorf("host_events must be off or azure, not %q", value)
			}
			return nil
		},
	},
	warmCacheSetting,
	updateWindowSetting,
	updateRebootSetting,
	{
		key: "hba", help: "custom pg_hba.conf rules, placed before pgha's catch-all rules: hostssl DATABASE USER ADDRESS METHOD", list: true, separator: ";",
		get: func(s cluster.Settings) []string { return s.HBA },
		set: func(s *cluster.Settings, v []string) (err error) {
			s.HBA, err = parseAll(v, patroni.ParseHBARule)
			return err
		},
	},
	{
		key: "slots", help: "permanent physical replication slots on the primary, for backup tools; logical slots need no setting", list: true, separator: ",",
		get: func(s cluster.Settings) []string { return s.Slots },
		set: func(s *cluster.Settings, v []string) (err error) {
			s.Slots, err = parseAll(v, func(t string) (string, error) { return t, cluster.ValidateSlot(t) })
			return err
		},
	},
}

func setSwitch(dst *bool, key string, v []string) error {
	switch strings.Join(v, " ") {
	case "on", "true", "yes":
		*dst = true
	case "off", "false", "no", "":
		*dst = false
	default:
		return fmt.Errorf("%s must be on or off, not %q", key, v[0])
	}
	return nil
}

func onOff(on bool) []string {
	if on {
		return []string{"on"}
	}
	return []string{"off"}
}

// Strings converts each value to a string.
func Strings[T fmt.Stringer](v []T) []string {
	var out []string
	for _, x := range v {
		out = append(out, x.String())
	}
	return out
}

func parseAll[T any](v []string, parse func(string) (T, error)) ([]T, error) {
	var out []T
	for _, t := range v {
		x, err := parse(t)
		if err != nil {
			return nil, err
		}
		out = append(out, x)
	}
	return out, nil
}

// BadRequest converts a validation error to an API error.
func BadRequest(err error) error {
	return &cluster.Error{Code: cluster.CodeBadRequest, Message: err.Error()}
}

// Apply returns s with all changes applied. An empty node means the cluster-wide settings. It runs only the checks that do not
// need PostgreSQL.
func Apply(s cluster.Settings, node string, changes []Change) (cluster.Settings, error) {
	s = cloneSettings(s)
	for _, c := range changes {
		if err := changeSetting(&s, node, c); err != nil {
			return s, BadRequest(err)
		}
	}
	return s, nil
}

func changeSetting(s *cluster.Settings, node string, c Change) error {
	name, isParameter := strings.CutPrefix(c.Key, ParameterPrefix)
	switch {
	case isParameter:
		return changeParameter(s, node, name, c)
	case node != "" && c.Key == KeyMemory:
		return changeMemory(s, node, c)
	case node != "" && strings.HasPrefix(c.Key, FirewallPrefix):
		return changeNodeFirewall(s, node, c)
	case c.Key == KeyMemory:
		return fmt.Errorf("memory is a per-node setting: add --node NAME")
	}
	i := slices.IndexFunc(settings, func(x setting) bool { return x.key == c.Key })
	if i < 0 {
		return unknownKey(c.Key)
	}
	if node != "" {
		return fmt.Errorf("%s applies to the whole cluster: omit --node; the per-node settings are memory, %sNAME and %sNAME",
			c.Key, ParameterPrefix, FirewallPrefix)
	}
	x := settings[i]
	next, err := x.applyChange(x.get(*s), normalizeRules(c))
	if err != nil {
		return err
	}
	return x.set(s, next)
}

// applyChange returns the setting's values after c.
func (s setting) applyChange(current []string, c Change) ([]string, error) {
	if !s.list {
		switch c.Op {
		case ChangeUnset:
			return nil, nil
		case ChangeSet:
			return []string{c.Value}, nil
		}
		return nil, fmt.Errorf("%s takes one value, not a list: write %s=VALUE", s.key, s.key)
	}
	var items []string
	for v := range strings.SplitSeq(c.Value, s.separator) {
		if v = strings.Join(strings.Fields(v), " "); v != "" {
			items = append(items, v)
		}
	}
	switch c.Op {
	case ChangeUnset:
		return nil, nil
	case ChangeSet:
		return items, nil
	case ChangeAdd:
		for _, v := range items {
			if !slices.Contains(current, v) {
				current = append(slices.Clone(current), v)
			}
		}
		return current, nil
	case ChangeRemove:
		for _, v := range items {
			if !slices.Contains(current, v) {
				return nil, fmt.Errorf("%s does not contain %q: its value is %s", s.key, v, joinValues(s, current))
			}
		}
		return slices.DeleteFunc(slices.Clone(current), func(v string) bool { return slices.Contains(items, v) }), nil
	}
	return nil, fmt.Errorf("unknown change operation %q", c.Op)
}

func joinValues(x setting, values []string) string {
	return strings.Join(values, x.separator+" ")
}

func changeParameter(s *cluster.Settings, node, name string, c Change) error {
	if c.Op != ChangeSet && c.Op != ChangeUnset {
		return fmt.Errorf("%s takes one value, not a list: write %s=VALUE", c.Key, c.Key)
	}
	dst := &s.Postgres
	n := s.Nodes[node]
	if node != "" {
		dst = &n.Postgres
	}
	// Parameter names are case-insensitive.
	for existing := range *dst {
		if strings.EqualFold(existing, name) {
			delete(*dst, existing)
		}
	}
	if c.Op == ChangeSet {
		if err := patroni.CheckParameter(name, c.Value); err != nil {
			return err
		}
		if node != "" && patroni.IsShared(name) {
			return fmt.Errorf("%s must be the same on all nodes: omit --node", name)
		}
		if *dst == nil {
			*dst = map[string]string{}
		}
		(*dst)[name] = c.Value
	}
	if node != "" {
		putNode(s, node, n)
	}
	return nil
}

func changeMemory(s *cluster.Settings, node string, c Change) error {
	n := s.Nodes[node]
	switch c.Op {
	case ChangeSet:
		if err := checkMemory(c.Value); err != nil {
			return fmt.Errorf("memory: %w", err)
		}
		n.Memory = c.Value
	case ChangeUnset:
		n.Memory = ""
	default:
		return fmt.Errorf("memory takes one value, not a list: write memory=4GB")
	}
	putNode(s, node, n)
	return nil
}

// putNode stores a node's settings; a node that has none has no entry.
func putNode(s *cluster.Settings, node string, n cluster.NodeSettings) {
	if n.Memory == "" && len(n.Postgres) == 0 && n.Firewall.IsZero() {
		delete(s.Nodes, node)
		return
	}
	if s.Nodes == nil {
		s.Nodes = map[string]cluster.NodeSettings{}
	}
	s.Nodes[node] = n
}

func unknownKey(key string) error {
	keys := []string{}
	for _, x := range settings {
		keys = append(keys, x.key)
	}
	hint := ""
	if strings.EqualFold(key, "logical") {
		hint = fmt.Sprintf(" (did you mean %swal_level=logical)", ParameterPrefix)
	} else if _, owned := patroni.ReservedReason(key); owned || patroni.IsAdjustable(key) {
		hint = fmt.Sprintf(" (did you mean %s%s)", ParameterPrefix, strings.ToLower(key))
	} else if near := ClosestMatch(key, keys); near != "" {
		hint = fmt.Sprintf(" (did you mean %s)", near)
	}
	return fmt.Errorf("there is no setting %q%s: use one of %s, %sNAME for a PostgreSQL parameter, or memory with --node NAME",
		key, hint, strings.Join(keys, ", "), ParameterPrefix)
}

// cloneSettings copies the maps that a change may modify.
func cloneSettings(s cluster.Settings) cluster.Settings {
	s.Postgres = maps.Clone(s.Postgres)
	s.Nodes = maps.Clone(s.Nodes)
	for name, n := range s.Nodes {
		n.Postgres = maps.Clone(n.Postgres)
		s.Nodes[name] = n
	}
	return s
}

// Compare returns the differences from a to b: first cluster-wide, then per node.
func Compare(a, b cluster.Settings) []Diff {
	out := []Diff{}
	add := func(node, key, old, next string) {
		if old != next {
			out = append(out, Diff{Node: node, Key: key, Old: old, New: next})
		}
	}
	for _, x := range settings {
		add("", x.key, joinValues(x, x.get(a)), joinValues(x, x.get(b)))
	}
	parameters := func(node string, old, next map[string]string) {
		for _, name := range sortedKeys(old, next) {
			add(node, ParameterPrefix+name, old[name], next[name])
		}
	}
	parameters("", a.Postgres, b.Postgres)
	for _, node := range sortedKeys(a.Nodes, b.Nodes) {
		add(node, KeyMemory, a.Nodes[node].Memory, b.Nodes[node].Memory)
		for _, x := range firewallSettings {
			add(node, x.key, x.format(a.Nodes[node].Firewall), x.format(b.Nodes[node].Firewall))
		}
		parameters(node, a.Nodes[node].Postgres, b.Nodes[node].Postgres)
	}
	return out
}

// sortedKeys returns the keys of both maps.
func sortedKeys[V any](a, b map[string]V) []string {
	all := maps.Clone(a)
	if all == nil {
		all = map[string]V{}
	}
	maps.Copy(all, b)
	return slices.Sorted(maps.Keys(all))
}

// ClosestMatch returns the entry of names that name is probably a misspelling of, or "".
func ClosestMatch(name string, names []string) string {
	best, minDistance := "", 2+len(name)/4
	for _, n := range names {
		if d := smetrics.WagnerFischer(strings.ToLower(name), strings.ToLower(n), 1, 1, 1); d < minDistance {
			best, minDistance = n, d
		}
	}
	return best
}

// DefaultDrain is how long an open transaction may run during a switchover by default.
const DefaultDrain = 5 * time.Second

// Value is the effective value of a setting.
type Value struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	// Node is the node that has this value, or empty if all nodes do.
	Node string `json:"node,omitempty"`
	// Where is the value's source: "default", "sized", "cluster", "node n1", or an external source ("not by pgha: ...").
	Where string `json:"where"`
	// Restart lists the nodes on which the value takes effect at PostgreSQL's next restart.
	Restart []string `json:"restart,omitempty"`
	Help    string   `json:"help,omitempty"`
	// Quiet marks a value that was not set explicitly. It is shown only in a full listing.
	Quiet bool `json:"quiet,omitempty"`
}
