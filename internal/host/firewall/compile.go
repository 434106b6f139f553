package firewall

import (
	"fmt"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

const (
	tableName = "pgha"
	// chainInput sees every packet to this host, chainOurs those to pgha's ports,
	// chainRefuse those that are dropped, where these are logged.
	chainInput  = "input"
	chainOurs   = "ours"
	chainRefuse = "refuse"

	counterHost   = "drop_host"
	counterDenied = "drop_denied"
	counterJoin   = "limit_join"
)

// chainPriority runs the chain before the distribution's own filter chains, so
// that their accepts cannot open a port of ours.
var chainPriority = *nftables.ChainPriorityFilter - 10

// Ruleset is a compiled policy: the content of the table "inet pgha". The zero
// value stands for no table at all.
type Ruleset struct {
	// Counters are the names of the counters.
	Counters []string
	// Sets are the named sets, in the order in which they are made.
	Sets []Set
	// Chains are the chains, in the order in which they are made. Packets come to
	// the one that is a Base.
	Chains []Chain
}

// Off reports whether the ruleset stands for no table at all.
func (r Ruleset) Off() bool { return len(r.Chains) == 0 }

// Chain is a list of rules, of which the first with a verdict decides.
type Chain struct {
	// Name is the chain's name in the table.
	Name string
	// Base says that packets to this host come here from the kernel.
	Base bool
	// Shut says that what no rule of a Base accepts is dropped.
	Shut bool
	// Rules are the rules in order.
	Rules []Rule
}

func (c Chain) policy() (nftables.ChainPolicy, string) {
	if c.Shut {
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

// compile makes the ruleset. Where shut is true, it lets nobody reach pgha's
// ports.
func compile(p Policy, shut bool) Ruleset {
	if p.Mode == ModeOff {
		return Ruleset{}
	}
	c := compiler{p: p, shut: shut}
	// The sets and counters are collected while the rules are made.
	c.set(portSet("ports", p.Ports.Numbers()))
	ours := Chain{Name: chainOurs, Rules: c.ours()}
	input := Chain{Name: chainInput, Base: true, Shut: p.Mode == ModeHost, Rules: c.input()}
	if p.Log {
		c.r.Chains = append(c.r.Chains, Chain{Name: chainRefuse, Rules: []Rule{
			rule(limit(LogRate, 2*LogRate), logs(LogPrefix)),
			rule(drop()),
		}})
	}
	c.r.Chains = append(c.r.Chains, ours, input)
	return c.r
}

// String gives the ruleset as text that nft reads and an operator compares with
// "nft list table inet pgha".
func (r Ruleset) String() string {
	if r.Off() {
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
