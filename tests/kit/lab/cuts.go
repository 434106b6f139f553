package lab

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"pgha/internal/lab/netlab"
)

// pair is a link between two hosts: their names in order.
type pair [2]string

func pairOf(a, b string) pair {
	if a > b {
		a, b = b, a
	}
	return pair{a, b}
}

// Cut drops all packets between a and b, in both directions, until Heal. Either can be Clients. It is idempotent.
func (l *Lab) Cut(a, b string) error {
	return l.updateRules(fmt.Sprintf("cut %s from %s", a, b), []string{a, b}, func() { l.cuts[pairOf(a, b)] = true })
}

// Heal undoes Cut, but not Isolate.
func (l *Lab) Heal(a, b string) error {
	return l.updateRules(fmt.Sprintf("heal %s to %s", a, b), []string{a, b}, func() { delete(l.cuts, pairOf(a, b)) })
}

// Isolate drops everything to and from the host, until Rejoin.
func (l *Lab) Isolate(a string) error {
	return l.updateRules("isolate "+a, []string{a}, func() { l.isolated[a] = true })
}

// Rejoin undoes Isolate, but not Cut.
func (l *Lab) Rejoin(a string) error {
	return l.updateRules("rejoin "+a, []string{a}, func() { delete(l.isolated, a) })
}

func (l *Lab) updateRules(action string, names []string, change func()) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, n := range names {
		known := slices.ContainsFunc(l.hosts, func(h *Host) bool { return h.Name() == n })
		if !known && (n != Clients || len(names) == 1) {
			return fmt.Errorf("%s: no host %q", action, n)
		}
		if slices.Contains(names[:i], n) {
			return fmt.Errorf("%s: a host has no link to itself", action)
		}
	}
	change()
	if err := l.RunInSwitch(l.applyCuts); err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	l.log.Info("network changed", "change", action)
	return nil
}

// dropRule drops packets on a bridge hook that enter through iif and leave through oif. "" matches any interface.
type dropRule struct {
	hook     string
	iif, oif string
}

// dropRules returns the rules for cut links and isolated hosts.
func dropRules(cuts map[pair]bool, isolated map[string]bool) []dropRule {
	var rules []dropRule
	for cut := range cuts {
		for _, d := range []pair{cut, {cut[1], cut[0]}} {
			switch {
			case d[0] == Clients:
				rules = append(rules, dropRule{hook: "output", oif: netlab.PortName(d[1])})
			case d[1] == Clients:
				rules = append(rules, dropRule{hook: "input", iif: netlab.PortName(d[0])})
			default:
				rules = append(rules, dropRule{hook: "forward", iif: netlab.PortName(d[0]), oif: netlab.PortName(d[1])})
			}
		}
	}
	for name := range isolated {
		p := netlab.PortName(name)
		rules = append(rules, dropRule{hook: "input", iif: p}, dropRule{hook: "output", oif: p},
			dropRule{hook: "forward", iif: p}, dropRule{hook: "forward", oif: p})
	}
	return rules
}

// applyCuts replaces the switch's rules in one transaction. It runs on the lab's thread, with l.mu held or before New returns.
func (l *Lab) applyCuts() error {
	conn, err := nftables.New()
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	table := &nftables.Table{Family: nftables.TableFamilyBridge, Name: "pghalab"}
	conn.AddTable(table) // so that the delete cannot fail
	conn.DelTable(table)
	conn.AddTable(table)
	chains := map[string]*nftables.Chain{}
	for name, hook := range map[string]*nftables.ChainHook{
		"input": nftables.ChainHookInput, "forward": nftables.ChainHookForward, "output": nftables.ChainHookOutput,
	} {
		chains[name] = conn.AddChain(&nftables.Chain{
			Name: name, Table: table, Type: nftables.ChainTypeFilter,
			Hooknum: hook, Priority: nftables.ChainPriorityFilter,
		})
	}
	for _, d := range slices.Concat(dropRules(l.cuts, l.isolated), oneWayDrops(l.oneWay)) {
		exprs := slices.Concat(matchName(expr.MetaKeyIIFNAME, d.iif), matchName(expr.MetaKeyOIFNAME, d.oif),
			[]expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}})
		conn.AddRule(&nftables.Rule{Table: table, Chain: chains[d.hook], Exprs: exprs})
		if l.link.taps != nil {
			hook, exprs := l.dropBetweenSites(d)
			conn.AddRule(&nftables.Rule{Table: table, Chain: chains[hook], Exprs: exprs})
		}
	}
	for port := range l.ports {
		for _, exprs := range dropPort(port) {
			conn.AddRule(&nftables.Rule{Table: table, Chain: chains["forward"], Exprs: exprs})
		}
	}
	if l.loss > 0 {
		conn.AddRule(&nftables.Rule{Table: table, Chain: chains["forward"], Exprs: dropPercent(l.loss)})
	}
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("replace the switch's rules (the kernel needs nftables' bridge family): %w", err)
	}
	return nil
}

func matchName(key expr.MetaKey, name string) []expr.Any {
	if name == "" {
		return nil
	}
	data := make([]byte, unix.IFNAMSIZ)
	copy(data, name)
	return []expr.Any{
		&expr.Meta{Key: key, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data},
	}
}
