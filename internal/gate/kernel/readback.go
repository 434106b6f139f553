package kernel

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"

	"pgha/internal/gate"
)

// snapshot is the content of a table as read from the kernel.
type snapshot struct {
	table    *nftables.Table // nil if missing
	chains   []*nftables.Chain
	rules    map[string][][]expr.Any
	sets     []*nftables.Set
	elements map[string][]nftables.SetElement
	counters map[string]Counter
	wall     int64 // the wall clock after the read, for comparison with the guard
}

// readState reads the gate's table. diff describes any deviation; s is valid only if diff is empty.
func (n *nftConn) readState(port uint16) (s State, diff string, err error) {
	snap, err := n.readSnapshot(table)
	if err != nil {
		return State{}, "", fmt.Errorf("read table: %w", err)
	}
	s, diff = verifyTable(snap, port)
	return s, diff, nil
}

// readSnapshot returns a consistent snapshot of a table. Reading takes several requests, so it retries if any table changed in between.
func (n *nftConn) readSnapshot(table *nftables.Table) (snapshot, error) {
	const attempts = 20
	for range attempts {
		before, err := n.nft.GetGen()
		if err != nil {
			return snapshot{}, fmt.Errorf("read generation: %w", err)
		}
		snap, readErr := n.readTable(table)
		after, err := n.nft.GetGen()
		if err != nil {
			return snapshot{}, errors.Join(readErr, fmt.Errorf("read generation: %w", err))
		}
		if before.ID == after.ID {
			return snap, readErr
		}
	}
	return snapshot{}, errors.New("the ruleset keeps changing")
}

func (n *nftConn) readTable(table *nftables.Table) (snap snapshot, err error) {
	tables, err := n.nft.ListTablesOfFamily(table.Family)
	if err != nil {
		return snapshot{}, fmt.Errorf("list tables: %w", err)
	}
	i := slices.IndexFunc(tables, func(t *nftables.Table) bool { return t.Name == table.Name })
	if i < 0 {
		return snapshot{}, nil
	}
	snap.table = tables[i]
	chains, err := n.nft.ListChainsOfTableFamily(table.Family)
	if err != nil {
		return snapshot{}, fmt.Errorf("list chains: %w", err)
	}
	snap.chains = slices.DeleteFunc(chains, func(c *nftables.Chain) bool { return c.Table.Name != table.Name })
	snap.rules, err = n.rules(table)
	if err != nil {
		return snapshot{}, fmt.Errorf("list rules: %w", err)
	}
	snap.sets, err = n.nft.GetSets(table)
	if err != nil {
		return snapshot{}, fmt.Errorf("list sets: %w", err)
	}
	snap.elements = map[string][]nftables.SetElement{}
	for _, s := range snap.sets {
		snap.elements[s.Name], err = n.nft.GetSetElements(s)
		if err != nil {
			return snapshot{}, fmt.Errorf("list elements of set %s: %w", s.Name, err)
		}
	}
	objects, err := n.nft.GetNamedObjects(table)
	if err != nil {
		return snapshot{}, fmt.Errorf("list counters: %w", err)
	}
	snap.counters = map[string]Counter{}
	for _, o := range objects {
		if named, ok := o.(*nftables.NamedObj); ok {
			if c, ok := named.Obj.(*expr.Counter); ok {
				snap.counters[named.Name] = Counter{Packets: c.Packets, Bytes: c.Bytes}
			}
		}
	}
	snap.wall = gate.SystemClock{}.Now().Wall
	return snap, nil
}

// verifyTable checks that snap is the gate for port and returns its state. diff is the first deviation; if it is empty,
// s.Installed is set.
func verifyTable(snap snapshot, port uint16) (s State, diff string) {
	switch {
	case snap.table == nil:
		return State{}, "the table is missing"
	case snap.table.Flags&nftables.TableFlagDormant != 0:
		return State{}, "the table is dormant"
	}
	wall, diff := verifyChains(snap, layout(port))
	if diff == "" {
		diff = verifySets(snap, port)
	}
	if diff != "" {
		return State{}, diff
	}
	for _, name := range counterNames {
		if _, ok := snap.counters[name]; !ok {
			return State{}, fmt.Sprintf("counter %s is missing", name)
		}
	}
	s = State{
		Installed: true,
		Moved:     len(snap.elements[setMoved]) > 0,
		Dropped:   snap.counters[counterDropped],
		Reset:     snap.counters[counterReset],
	}
	for _, role := range []Role{Owner, Replica} {
		for _, e := range snap.elements[string(role)] {
			s.Role = role
			s.Remaining = max(0, min(e.Expires, time.Duration(wall-snap.wall)))
		}
	}
	s.Open = s.Remaining > 0
	return s, ""
}

// verifyChains compares the chains with want and returns the guard's deadline.
func verifyChains(snap snapshot, want []chain) (wall int64, diff string) {
	if len(snap.chains) != len(want) {
		return 0, fmt.Sprintf("%d chains instead of %d", len(snap.chains), len(want))
	}
	for _, w := range want {
		i := slices.IndexFunc(snap.chains, func(c *nftables.Chain) bool { return c.Name == w.name })
		if i < 0 {
			return 0, fmt.Sprintf("chain %s is missing", w.name)
		}
		if !hasExpectedHook(snap.chains[i], w.hook) {
			return 0, fmt.Sprintf("chain %s has a different type, hook, priority or policy", w.name)
		}
		rules := snap.rules[w.name]
		if len(rules) != len(w.rules) {
			return 0, fmt.Sprintf("chain %s has %d rules instead of %d", w.name, len(rules), len(w.rules))
		}
		for j, exprs := range rules {
			ok := sameRule(exprs, w.rules[j])
			if w.name == chainGuard { // its rule may have any deadline
				wall, ok = guardTime(exprs)
			}
			if !ok {
				return 0, fmt.Sprintf("rule %d of chain %s differs", j+1, w.name)
			}
		}
	}
	return wall, ""
}

// hasExpectedHook reports whether c is attached to the hook as addChains attaches it, or to none if want is nil.
func hasExpectedHook(c *nftables.Chain, want *nftables.ChainHook) bool {
	if want == nil {
		return c.Hooknum == nil
	}
	return c.Type == nftables.ChainTypeFilter &&
		c.Hooknum != nil && *c.Hooknum == *want &&
		c.Priority != nil && *c.Priority == chainPriority &&
		c.Policy != nil && *c.Policy == nftables.ChainPolicyAccept
}

func sameRule(have, want []expr.Any) bool {
	return slices.EqualFunc(have, want, func(a, b expr.Any) bool { return reflect.DeepEqual(a, b) })
}

// isPortSet reports whether s is a plain set of single ports, in which each element may have its own timeout.
func isPortSet(s *nftables.Set) bool {
	holdsSinglePorts := s.KeyType.Name == nftables.TypeInetService.Name && !s.Interval && !s.IsMap
	hasTimeoutPerElement := s.HasTimeout && s.Timeout == 0 // Timeout would be a default for all elements
	return holdsSinglePorts && hasTimeoutPerElement
}

// verifySets returns the first deviation of the gate's sets, or "".
func verifySets(snap snapshot, port uint16) (diff string) {
	if len(snap.sets) != len(setNames) {
		return fmt.Sprintf("%d sets instead of %d", len(snap.sets), len(setNames))
	}
	for _, name := range setNames {
		i := slices.IndexFunc(snap.sets, func(s *nftables.Set) bool { return s.Name == name })
		if i < 0 {
			return fmt.Sprintf("set %s is missing", name)
		}
		if !isPortSet(snap.sets[i]) {
			return fmt.Sprintf("set %s has a different type", name)
		}
		for _, e := range snap.elements[name] {
			switch {
			case !bytes.Equal(e.Key, binaryutil.BigEndian.PutUint16(port)):
				return fmt.Sprintf("set %s has a different port", name)
			case name != setMoved && e.Timeout == 0:
				return fmt.Sprintf("the port in set %s has no timeout", name)
			}
		}
	}
	if len(snap.elements[setOwner]) > 0 && len(snap.elements[setReplica]) > 0 {
		return "both roles have the port"
	}
	return ""
}
