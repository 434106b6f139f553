package firewall

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// findDrift describes the first difference between the kernel's table and want, or returns "" if they are equal.
func findDrift(conn *nftables.Conn, want Ruleset) (string, error) {
	const attempts = 5
	var diff string
	for range attempts {
		before, err := conn.GetGen()
		if err != nil {
			return "", fmt.Errorf("read generation: %w", err)
		}
		if diff, err = compareTable(conn, want); err != nil {
			return "", err
		}
		if diff == "" {
			return "", nil
		}
		after, err := conn.GetGen()
		if err != nil {
			return "", fmt.Errorf("read generation: %w", err)
		}
		// Reading the table takes several steps. A difference counts only if no table changed in between.
		if before.ID == after.ID {
			break
		}
	}
	return diff, nil
}

func compareTable(conn *nftables.Conn, want Ruleset) (string, error) {
	tables, err := conn.ListTablesOfFamily(table.Family)
	if err != nil {
		return "", fmt.Errorf("list tables: %w", err)
	}
	i := slices.IndexFunc(tables, func(t *nftables.Table) bool { return t.Name == table.Name })
	switch {
	case i < 0 && want.IsOff():
		return "", nil
	case i < 0:
		return "the table is missing", nil
	case want.IsOff():
		return "the table exists", nil
	case tables[i].Flags&nftables.TableFlagDormant != 0:
		return "the table is dormant", nil
	}
	for _, check := range []func(*nftables.Conn, Ruleset) (string, error){compareChains, compareRules, compareSets, compareCounters} {
		diff, err := check(conn, want)
		if errors.Is(err, unix.ENOENT) {
			return "the table has just changed", nil
		}
		if diff != "" || err != nil {
			return diff, err
		}
	}
	return "", nil
}

func compareChains(conn *nftables.Conn, want Ruleset) (string, error) {
	chains, err := conn.ListChainsOfTableFamily(table.Family)
	if err != nil {
		return "", fmt.Errorf("list chains: %w", err)
	}
	chains = slices.DeleteFunc(chains, func(c *nftables.Chain) bool { return c.Table.Name != table.Name })
	if len(chains) != len(want.Chains) {
		return fmt.Sprintf("%d chains instead of %d", len(chains), len(want.Chains)), nil
	}
	for _, w := range want.Chains {
		i := slices.IndexFunc(chains, func(c *nftables.Chain) bool { return c.Name == w.Name })
		if i < 0 {
			return fmt.Sprintf("chain %s is missing", w.Name), nil
		}
		if !sameChain(chains[i], w) {
			return fmt.Sprintf("chain %s has a different type, hook, priority or policy", w.Name), nil
		}
	}
	return "", nil
}

func sameChain(have *nftables.Chain, want Chain) bool {
	if !want.Base {
		return have.Hooknum == nil
	}
	policy, _ := want.policy()
	return have.Type == nftables.ChainTypeFilter &&
		have.Hooknum != nil && *have.Hooknum == *nftables.ChainHookInput &&
		have.Priority != nil && *have.Priority == chainPriority &&
		have.Policy != nil && *have.Policy == policy
}

func compareRules(conn *nftables.Conn, want Ruleset) (string, error) {
	for _, c := range want.Chains {
		rules, err := conn.GetRules(table, &nftables.Chain{Table: table, Name: c.Name})
		if err != nil {
			return "", fmt.Errorf("list rules of chain %s: %w", c.Name, err)
		}
		if len(rules) != len(c.Rules) {
			return fmt.Sprintf("%d rules in chain %s instead of %d", len(rules), c.Name, len(c.Rules)), nil
		}
		for i, rule := range rules {
			if !slices.EqualFunc(rule.Exprs, c.Rules[i].exprs, sameExpr) {
				return fmt.Sprintf("rule %d of chain %s is not %q", i+1, c.Name, c.Rules[i].Text), nil
			}
		}
	}
	return "", nil
}

func sameExpr(have, want expr.Any) bool {
	if l, ok := have.(*expr.Lookup); ok {
		// The kernel assigns the set ID, so the compiled rule lacks it.
		l.SetID = 0
	}
	return reflect.DeepEqual(have, want)
}

func compareSets(conn *nftables.Conn, want Ruleset) (string, error) {
	sets, err := conn.GetSets(table)
	if err != nil {
		return "", fmt.Errorf("list sets: %w", err)
	}
	if len(sets) != len(want.Sets) {
		return fmt.Sprintf("%d sets instead of %d", len(sets), len(want.Sets)), nil
	}
	for _, w := range want.Sets {
		i := slices.IndexFunc(sets, func(s *nftables.Set) bool { return s.Name == w.Name })
		if i < 0 {
			return fmt.Sprintf("set %s is missing", w.Name), nil
		}
		if k := w.toNftables(); sets[i].KeyType.Name != w.Type || sets[i].Interval != k.Interval || sets[i].HasTimeout != k.HasTimeout ||
			sets[i].Timeout != k.Timeout || sets[i].Dynamic != k.Dynamic || sets[i].Size != k.Size {
			return fmt.Sprintf("set %s has a different type", w.Name), nil
		}
		if w.Size != 0 {
			continue // the kernel populates this set
		}
		have, err := conn.GetSetElements(sets[i])
		if err != nil {
			return "", fmt.Errorf("list elements of set %s: %w", w.Name, err)
		}
		if w.Timeout != 0 {
			if !w.matchesTimedElements(have, time.Now()) {
				return fmt.Sprintf("set %s has different elements", w.Name), nil
			}
			continue
		}
		if len(have) != len(w.encoded) {
			return fmt.Sprintf("set %s has %d elements instead of %d", w.Name, len(have), len(w.encoded)), nil
		}
		if !slices.EqualFunc(sortedElements(have), sortedElements(w.encoded),
			func(a, b nftables.SetElement) bool { return compareElements(a, b) == 0 }) {
			return fmt.Sprintf("set %s has different elements", w.Name), nil
		}
	}
	return "", nil
}

// matchesTimedElements reports whether have is valid for a set with a timeout: it contains no unknown element and every element
// that cannot have expired. The kernel's clock and ours are read at different times, so an element is required only in the first
// half of its lifetime.
func (s Set) matchesTimedElements(have []nftables.SetElement, now time.Time) bool {
	present := map[string]bool{}
	for _, e := range have {
		present[string(e.Key)] = true
	}
	for _, e := range s.encoded {
		key := string(e.Key)
		until, known := s.expiry[key]
		if !present[key] && known && until.Sub(now) > s.Timeout/2 {
			return false
		}
		delete(present, key)
	}
	return len(present) == 0
}

func sortedElements(elements []nftables.SetElement) []nftables.SetElement {
	return slices.SortedFunc(slices.Values(elements), compareElements)
}

func compareElements(a, b nftables.SetElement) int {
	end := func(e nftables.SetElement) int {
		if e.IntervalEnd {
			return 0
		}
		return 1
	}
	return cmp.Or(bytes.Compare(a.Key, b.Key), end(a)-end(b))
}

func compareCounters(conn *nftables.Conn, want Ruleset) (string, error) {
	objects, err := conn.GetNamedObjects(table)
	if err != nil {
		return "", fmt.Errorf("list counters: %w", err)
	}
	var have []string
	for _, o := range objects {
		if named, ok := o.(*nftables.NamedObj); ok && named.Type == nftables.ObjTypeCounter {
			have = append(have, named.Name)
		}
	}
	slices.Sort(have)
	if !slices.Equal(have, slices.Sorted(slices.Values(want.Counters))) {
		return fmt.Sprintf("counters %v instead of %v", have, want.Counters), nil
	}
	return "", nil
}
