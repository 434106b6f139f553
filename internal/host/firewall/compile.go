package firewall

import (
	"fmt"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

const (
	tableName = "pgha"
	// chainInput sees all inbound packets and chainPgha the packets to pgha's ports. chainRefuse logs and drops packets if logging is on.
	chainInput  = "input"
	chainPgha   = "ours"
	chainRefuse = "refuse"

	counterHost   = "drop_host"
	counterDenied = "drop_denied"
	counterJoin   = "limit_join"
)

// chainPriority runs the chain before the distribution's filter chains, so that their accept rules cannot open pgha's ports.
var chainPriority = *nftables.ChainPriorityFilter - 10

// Ruleset is a compiled policy: the content of the table "inet pgha". The zero
// value stands for no table at all.
type Ruleset struct {
	// Counters are the names of the counters.
	Counters []string
	// Sets are the named sets, in creation order.
	Sets []Set
	// Chains are in creation order. Packets enter at the base chain.
	Chains []Chain
}

// IsOff reports whether the ruleset stands for no table at all.
func (r Ruleset) IsOff() bool { return len(r.Chains) == 0 }

// Chain is a list of rules. The first verdict wins.
type Chain struct {
	// Name is the chain's name in the table.
	Name string
	// Base attaches the chain to the kernel's input hook.
	Base bool
	// DefaultDrop makes a base chain drop packets that no rule accepts.
	DefaultDrop bool
	// Rules are the rules in order.
	Rules []Rule
}

func (c Chain) policy() (nftables.ChainPolicy, string) {
	if c.DefaultDrop {
		return nftables.ChainPolicyDrop, "drop"
	}
	return nftables.ChainPolicyAccept, "accept"
}

// Rule is one rule of a chain.
type Rule struct {
	// Text is the rule in nft's notation.
	Text string

	exprs []expr.Any
}

// Compile turns a policy into the ruleset that enforces it. It has no side
// effects and fails only where p.Validate fails.
func Compile(p Policy) (Ruleset, error) {
	if err := p.Validate(); err != nil {
		return Ruleset{}, err
	}
	return compile(p, false), nil
}

// compile builds the ruleset. blockAll blocks pgha's ports for all sources.
func compile(p Policy, blockAll bool) Ruleset {
	if p.Mode == ModeOff {
		return Ruleset{}
	}
	c := compiler{p: p, blockAll: blockAll}
	// The sets and counters are collected while the rules are made.
	c.addSet(portSet("ports", p.Ports.Numbers()))
	pghaChain := Chain{Name: chainPgha, Rules: c.pghaPortRules()}
	input := Chain{Name: chainInput, Base: true, DefaultDrop: p.Mode == ModeHost, Rules: c.inputRules()}
	if p.Log {
		c.r.Chains = append(c.r.Chains, Chain{Name: chainRefuse, Rules: []Rule{
			rule(limit(LogRate, 2*LogRate), logPacket(LogPrefix)),
			rule(drop()),
		}})
	}
	c.r.Chains = append(c.r.Chains, pghaChain, input)
	return c.r
}

// String returns the ruleset in nft syntax, comparable with "nft list table inet pgha".
func (r Ruleset) String() string {
	if r.IsOff() {
		return "# firewall off: no table\n"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "table inet %s {\n", tableName)
	for _, c := range r.Counters {
		fmt.Fprintf(&b, "\tcounter %s { packets 0 bytes 0 }\n", c)
	}
	for _, s := range r.Sets {
		s.write(&b)
	}
	for _, c := range r.Chains {
		fmt.Fprintf(&b, "\tchain %s {\n", c.Name)
		if c.Base {
			_, policy := c.policy()
			fmt.Fprintf(&b, "\t\ttype filter hook input priority filter - 10; policy %s;\n", policy)
		}
		for _, rule := range c.Rules {
			fmt.Fprintf(&b, "\t\t%s\n", rule.Text)
		}
		b.WriteString("\t}\n")
	}
	b.WriteString("}\n")
	return b.String()
}
