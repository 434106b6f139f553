package config

import (
	"fmt"
	"maps"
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
		if v = strings.Join(strings.Fields(v), " "); v == "" {
			continue
		}
		if s.canonical != nil && !slices.Contains(current, v) {
			v = s.canonical(v)
		}
		items = append(items, v)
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
		(*dst)[name] = canonicalParameter(name, c.Value)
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
		n.Memory = CanonicalSize(c.Value)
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

// CheckKey returns an error if key is not a known setting.
func CheckKey(key string) error {
	if strings.HasPrefix(key, ParameterPrefix) || strings.HasPrefix(key, FirewallPrefix) || key == KeyMemory ||
		slices.ContainsFunc(settings, func(x setting) bool { return x.key == key }) {
		return nil
	}
	return unknownKey(key)
}
